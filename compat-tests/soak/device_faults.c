/* Makes the emulated disk fail. The linker's --wrap puts these functions between the emulator and its image. */
#include <errno.h>
#include <sys/types.h>

#include "model.h"

enum { SECTOR_BYTES = 4096, BAD_SECTORS_MAX = 480 };

/* Follows the emulator's counters in their page. disks.py maps it too. A slot with 0 is free. */
typedef struct {
    int64_t is_unplugged, errors, bad_sectors[BAD_SECTORS_MAX];
} Faults;

ssize_t __real_pread(int file, void *bytes, size_t len, off_t offset);
ssize_t __real_pwrite(int file, const void *bytes, size_t len, off_t offset);
int __real_fallocate(int file, int mode, off_t offset, off_t len);

static volatile Faults *faults(void) { return (volatile Faults *)(shared + 1); }

static int fail(void) {
    faults()->errors++;
    errno = EIO;
    return -1;
}

static bool touches_bad_sector(off_t offset, off_t len) {
    for (int i = 0; i < BAD_SECTORS_MAX; i++) {
        int64_t at = faults()->bad_sectors[i] * SECTOR_BYTES;
        if (at && at < offset + len && offset < at + SECTOR_BYTES) return true;
    }
    return false;
}

/* A drive replaces a bad sector when all of it is written. */
static void replace_sectors(off_t offset, off_t len) {
    for (int i = 0; i < BAD_SECTORS_MAX; i++) {
        int64_t at = faults()->bad_sectors[i] * SECTOR_BYTES;
        if (at && offset <= at && at + SECTOR_BYTES <= offset + len) faults()->bad_sectors[i] = 0;
    }
}

ssize_t __wrap_pread(int file, void *bytes, size_t len, off_t offset) {
    if (faults()->is_unplugged || touches_bad_sector(offset, len)) return fail();
    return __real_pread(file, bytes, len, offset);
}

ssize_t __wrap_pwrite(int file, const void *bytes, size_t len, off_t offset) {
    if (faults()->is_unplugged) return fail();
    replace_sectors(offset, len);
    return __real_pwrite(file, bytes, len, offset);
}

int __wrap_fallocate(int file, int mode, off_t offset, off_t len) {
    if (faults()->is_unplugged) return fail();
    replace_sectors(offset, len);
    return __real_fallocate(file, mode, offset, len);
}
