/* Preloaded into members: each sync takes 300 ms longer while the file slow-<pid> is in the working directory. */
#define _GNU_SOURCE
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slowly(long call, int fd) {
    char name[32];
    snprintf(name, sizeof name, "slow-%d", getpid());
    if (access(name, F_OK) == 0) usleep(300000);
    return syscall(call, fd);
}

int fsync(int fd) { return slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
