/* Serves an image as one file that answers when the model says so. It speaks FUSE itself, so it needs no library. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "model.h"

enum { QUEUE_DEPTH = 32, PAGE_BYTES = 4096 };

static int fuse, image;

static int64_t now_us(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static void reply(uint64_t id, int error, void *body, size_t len) {
    struct fuse_out_header head = {sizeof head + len, -error, id};
    struct iovec parts[] = {{&head, sizeof head}, {body, len}};
    /* ENOENT means that the caller has left. */
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) err(1, "cannot reply");
}

#define REPLY(id, type, ...) reply(id, 0, &(struct type){__VA_ARGS__}, sizeof(struct type))

static void answer(Request request) {
    static char bytes[MIB];
    if (request.operation == READ) {
        ssize_t len = pread(image, bytes, request.len, request.offset);
        reply(request.id, len < 0 ? errno : 0, bytes, len < 0 ? 0 : len);
    } else if (request.operation == WRITE) {
        REPLY(request.id, fuse_write_out, .size = request.len);
    } else {
        reply(request.id, 0, NULL, 0);
    }
}

static void handle(const struct fuse_in_header *head) {
    const void *body = head + 1;
    uint64_t id = head->unique;
    switch (head->opcode) {
    case FUSE_INIT:
        REPLY(id, fuse_init_out, .major = 7, .minor = 31, .max_background = QUEUE_DEPTH, .congestion_threshold = QUEUE_DEPTH,
              .max_write = MIB, .max_pages = MIB / PAGE_BYTES,
              .flags = FUSE_ASYNC_READ | FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES);
        break;
    case FUSE_GETATTR:
    case FUSE_SETATTR:
        REPLY(id, fuse_attr_out, .attr_valid = 86400,
              .attr = {.ino = 1, .size = lseek(image, 0, SEEK_END), .mode = S_IFREG | 0600, .nlink = 1});
        break;
    case FUSE_OPEN:
        REPLY(id, fuse_open_out, .open_flags = FOPEN_DIRECT_IO);
        break;
    case FUSE_STATFS:
        REPLY(id, fuse_statfs_out, .st.bsize = PAGE_BYTES);
        break;
    case FUSE_FALLOCATE: {
        const struct fuse_fallocate_in *in = body;
        reply(id, fallocate(image, in->mode, in->offset, in->length) ? errno : 0, NULL, 0);
        break;
    }
    case FUSE_READ: {
        const struct fuse_read_in *in = body;
        shared->reads++;
        shared->read_bytes += in->size;
        model_submit((Request){id, READ, in->offset, in->size, now_us()});
        break;
    }
    case FUSE_WRITE: {
        const struct fuse_write_in *in = body;
        shared->writes++;
        shared->written_bytes += in->size;
        if (pwrite(image, in + 1, in->size, in->offset) == in->size) {
            model_submit((Request){id, WRITE, in->offset, in->size, now_us()});
        } else {
            reply(id, EIO, NULL, 0);
        }
        break;
    }
    case FUSE_FSYNC:
        shared->flushes++;
        model_submit((Request){id, FLUSH, 0, 0, now_us()});
        break;
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        break;
    default:
        reply(id, ENOSYS, NULL, 0);
    }
}

static int must_open(const char *path, int flags) {
    int file = open(path, O_RDWR | flags);
    if (file < 0) err(1, "cannot open %s", path);
    return file;
}

int main(int argc, char **argv) {
    if (argc != 4) errx(2, "usage: %s MOUNTPOINT IMAGE COUNTERS", argv[0]);
    fuse = must_open("/dev/fuse", O_NONBLOCK);
    image = must_open(argv[2], 0);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, must_open(argv[3], 0), 0);
    if (shared == MAP_FAILED) err(1, "cannot map %s", argv[3]);
    char options[128];
    snprintf(options, sizeof options, "fd=%d,rootmode=100000,user_id=0,group_id=0,allow_other", fuse);
    if (mount("emulated-disk", argv[1], "fuse", MS_NOSUID | MS_NODEV, options)) err(1, "cannot mount %s", argv[1]);
    puts("ready");
    fflush(stdout);

    static union {
        struct fuse_in_header head;
        char bytes[MIB + 2 * PAGE_BYTES];
    } message;
    for (;;) {
        while (read(fuse, &message, sizeof message) > 0) handle(&message.head);
        if (errno == ENODEV) return 0; /* unmounted */
        int64_t wake_at = model_advance(now_us(), answer);
        int64_t wait_us = wake_at - now_us();
        struct timespec wait = {wait_us / 1000000, wait_us % 1000000 * 1000};
        if (wait_us > 0) ppoll(&(struct pollfd){.fd = fuse, .events = POLLIN}, 1, &wait, NULL);
    }
}
