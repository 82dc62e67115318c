/* Preloaded into a node, this delays each sync: by 200 ms if the file $SLOW exists, and as long as $HANG exists. */

#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int exists(const char *variable) {
    return access(getenv(variable), F_OK) == 0;
}

int fdatasync(int file) {
    if (exists("SLOW")) {
        usleep(200 * 1000);
    }
    while (exists("HANG")) {
        usleep(10 * 1000);
    }
    return (int)syscall(SYS_fdatasync, file);
}
