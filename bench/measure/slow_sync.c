/* Adds 2 ms to each sync of a program, as a disk on a network does: LD_PRELOAD=slow_sync.so PROGRAM. Syncs of several threads overlap. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

static const useconds_t DELAY_US = 2000;

int fsync(int file) {
    usleep(DELAY_US);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    usleep(DELAY_US);
    return syscall(SYS_fdatasync, file);
}

/* A write to a file with O_DSYNC includes a sync. */
ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t position) {
    if (fcntl(file, F_GETFL) & O_DSYNC) usleep(DELAY_US);
    return syscall(SYS_pwrite64, file, bytes, count, position);
}
