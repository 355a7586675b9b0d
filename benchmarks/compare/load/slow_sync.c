/* Preloaded into a broker, this makes each fsync and fdatasync first sleep, as on a slower disk.
 *
 * SYNC_DELAY_FILE names a file that holds the delay in microseconds, as a native uint32. The file is mapped, so
 * the delay can change while the broker runs, and a delay of zero costs no system call.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile uint32_t *delay_us;

__attribute__((constructor)) static void map_delay(void) {
    const char *path = getenv("SYNC_DELAY_FILE");
    int fd = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(NULL, sizeof *delay_us, PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        perror("SYNC_DELAY_FILE");
        exit(1);
    }
    delay_us = mapped;
    close(fd);
}

static int delayed(long call, int fd) {
    uint32_t us = *delay_us;
    struct timespec left = {us / 1000000, us % 1000000 * 1000L};
    while (us && nanosleep(&left, &left) && errno == EINTR) continue;
    return (int)syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
