// Preloaded into a process, kills it just before its Nth sync or rename, where N is KILL_AT_SYNC. It counts over all threads.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>

static void count(void) {
    static atomic_int calls;
    if (++calls == atoi(getenv("KILL_AT_SYNC"))) raise(SIGKILL);
}

int fsync(int file) {
    count();
    return ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(file);
}

int fdatasync(int file) {
    count();
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(file);
}

int rename(const char *from, const char *to) {
    count();
    return ((int (*)(const char *, const char *))dlsym(RTLD_NEXT, "rename"))(from, to);
}
