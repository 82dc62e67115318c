/* Preloaded into a node, this makes its disk slow. slow_disk.rs describes the files that control it. */

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int exists(const char *variable) {
    const char *path = getenv(variable);
    return path && access(path, F_OK) == 0;
}

static long long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000LL + time.tv_nsec / 1000000;
}

static void wait_while(const char *variable) {
    while (exists(variable)) {
        usleep(10 * 1000);
    }
}

static void delay_sync(void) {
    FILE *file = exists("SLOW") ? fopen(getenv("SLOW"), "r") : NULL;
    int millis = 0;
    if (file) {
        millis = fscanf(file, "%d", &millis) == 1 ? millis : 0;
        fclose(file);
    }
    for (long long end = now() + millis; now() < end && exists("SLOW");) {
        usleep(10 * 1000);
    }
    wait_while("HANG");
    wait_while("FREEZE");
}

static void delay_write(int file) {
    struct stat kind;
    if (file > STDERR_FILENO && exists("FREEZE") && fstat(file, &kind) == 0 && S_ISREG(kind.st_mode)) {
        wait_while("FREEZE");
    }
}

int fdatasync(int file) {
    delay_sync();
    return (int)syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    delay_sync();
    return (int)syscall(SYS_fsync, file);
}

ssize_t write(int file, const void *data, size_t size) {
    delay_write(file);
    return syscall(SYS_write, file, data, size);
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t at) {
    delay_write(file);
    return syscall(SYS_pwrite64, file, data, size, at);
}
