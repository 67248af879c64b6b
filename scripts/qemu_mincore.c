/* Completes qemu-user's large pages for scripts/test-arm64.
 *
 * qemu passes `mincore` to the machine's kernel, which answers with a byte for every 4 KiB and so overruns the caller's
 * buffer. This one answers as a kernel with the emulated pages does, and refuses the addresses that it refuses.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static constexpr size_t MACHINE_PAGE_BYTES = 4096;

int mincore(void *start, size_t length, unsigned char *resident) {
    size_t page_bytes = getpagesize();
    if ((uintptr_t)start % page_bytes) {
        errno = EINVAL;
        return -1;
    }
    for (size_t at = 0; at < length; at += page_bytes) {
        unsigned char parts[page_bytes / MACHINE_PAGE_BYTES + 1] = {}; /* qemu wants a final zero */
        if (syscall(SYS_mincore, (char *)start + at, length - at < page_bytes ? length - at : page_bytes, parts) < 0)
            return -1;
        *resident++ = memchr(parts, 1, sizeof parts) != nullptr; /* a kernel loads the whole page for any part of it */
    }
    return 0;
}
