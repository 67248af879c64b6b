/* Preloaded into members: no sync returns while the file hang-<pid> is in the working directory. */
#define _GNU_SOURCE
#include <stdio.h>
#include <unistd.h>

int fsync(int fd) {
    char name[32];
    snprintf(name, sizeof name, "hang-%d", getpid());
    while (access(name, F_OK) == 0) usleep(50000);
    return 0; /* without the real disk, whose delays the doctor would find */
}

int fdatasync(int fd) { return fsync(fd); }
