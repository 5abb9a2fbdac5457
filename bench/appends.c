// Compares ways to append to files durably while readers follow, without any broker. It shows
// whether avoiding the page cache would save CPU time on this machine.
//
// Usage: appends DIRECTORY METHOD FILES BYTES READERS SECONDS
//
// Up to 16 threads each append BYTES to a file, sync it, and send those bytes once per reader over
// loopback. Files keep their exact lengths, as Kafka's segments must, so BYTES should be unaligned.
//
// | METHOD | Writes | Sends |
// |---|---|---|
// | cached | to the page cache, as Ottla does | with sendfile |
// | evicted | the same, and evicts what is over a megabyte behind | with sendfile |
// | uncached | whole pages with RWF_DONTCACHE, which needs a recent kernel | from memory |
// | direct | whole pages with O_DIRECT, and the rest to the page cache | from memory |
//
// The output has the MB per second, and the CPU seconds per GB of the writers and of the machine.
// The latter includes the readers and the kernel's threads. To include the cost of reclaiming the
// page cache, run it with a memory limit.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#ifndef RWF_DONTCACHE
#define RWF_DONTCACHE 0x80
#endif

enum { THREADS = 16, PAGE = 4096, MEGABYTE = 1 << 20, ALLOCATION = 8 * MEGABYTE, CACHE = 4 * MEGABYTE, MAX_FILES = 400 };
enum method { CACHED, EVICTED, UNCACHED, DIRECT, METHODS };
static const char *const NAMES[METHODS] = {"cached", "evicted", "uncached", "direct"};

struct file {
    int buffered, direct;
    off_t length, allocated, evicted;
};

static enum method method;
static int file_count, bytes, readers;
static struct file files[MAX_FILES];
static struct sockaddr_in address = {.sin_family = AF_INET};
static atomic_long appended;

static long check(long result, const char *call) {
    if (result >= 0) return result;
    fprintf(stderr, "appends: %s failed: %s\n", call, strerror(errno));
    exit(1);
}

static double seconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double machine_seconds(void) {
    long user, nice, system, interrupts, soft;
    FILE *stat = fopen("/proc/stat", "r");
    if (!stat || fscanf(stat, "cpu %ld %ld %ld %*d %*d %ld %ld", &user, &nice, &system, &interrupts, &soft) != 5) check(-1, "reading /proc/stat");
    fclose(stat);
    return (double)(user + nice + system + interrupts + soft) / sysconf(_SC_CLK_TCK);
}

// Copies a request to aligned memory, which also serves the readers. Returns the copy.
static char *write_direct(struct file *file, const char *request, char *pages) {
    off_t start = file->length / PAGE * PAGE, end = file->length + bytes, whole = end / PAGE * PAGE;
    char *copy = memcpy(pages + (file->length - start), request, bytes);
    check(pwrite(file->direct, pages, whole - start, start), "a direct write");
    check(pwrite(file->buffered, pages + (whole - start), end - whole, whole), "pwrite");
    return copy;
}

// The last page stays cached, or the next append would read it from the disk.
static void write_uncached(struct file *file, char *request) {
    struct iovec whole = {request, bytes - (file->length + bytes) % PAGE};
    check(pwritev2(file->buffered, &whole, 1, file->length, RWF_DONTCACHE), "pwritev2");
    check(pwrite(file->buffered, request + whole.iov_len, bytes - whole.iov_len, file->length + whole.iov_len), "pwrite");
}

static void evict(struct file *file) {
    off_t end = file->length / MEGABYTE * MEGABYTE - MEGABYTE;
    if (end <= file->evicted) return;
    errno = posix_fadvise(file->buffered, file->evicted, end - file->evicted, POSIX_FADV_DONTNEED);
    check(-errno, "posix_fadvise");
    file->evicted = end;
}

static void append(struct file *file, char *request, char *pages, int socket) {
    off_t end = file->length + bytes;
    if (file->allocated < end) {
        check(fallocate(file->buffered, FALLOC_FL_KEEP_SIZE, file->allocated, ALLOCATION), "fallocate");
        file->allocated += ALLOCATION;
    }
    if (method == DIRECT) request = write_direct(file, request, pages);
    else if (method == UNCACHED) write_uncached(file, request);
    else check(pwrite(file->buffered, request, bytes, file->length), "pwrite");
    check(fdatasync(file->buffered), "fdatasync");
    for (int reader = 0; reader < readers; reader++) {
        if (method == UNCACHED || method == DIRECT) check(send(socket, request, bytes, 0), "send");
        else for (off_t at = file->length; at < end;) check(sendfile(socket, file->buffered, &at, end - at), "sendfile");
    }
    file->length = end;
    if (method == EVICTED) evict(file);
    appended += bytes;
}

static void *write_files(void *first) {
    int connection = check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    check(connect(connection, (struct sockaddr *)&address, sizeof address), "connect");
    char *request = memset(malloc(bytes), 7, bytes), *cache = memset(aligned_alloc(PAGE, CACHE), 0, CACHE);
    long span = (bytes / PAGE + 2) * PAGE, turn = 0;
    for (;;)
        for (long index = (long)first; index < file_count; index += THREADS)
            append(&files[index], request, cache + turn++ % (CACHE / span) * span, connection);
    return NULL;
}

static void *discard(void *connection) {
    char buffer[256 << 10];
    while (read((long)connection, buffer, sizeof buffer) > 0) {}
    return NULL;
}

// Starts the process that reads, which ends with this one.
static void start_readers(void) {
    int listener = check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    socklen_t size = sizeof address;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    check(bind(listener, (struct sockaddr *)&address, size), "bind");
    check(listen(listener, THREADS), "listen");
    check(getsockname(listener, (struct sockaddr *)&address, &size), "getsockname");
    if (check(fork(), "fork") > 0) return;
    check(prctl(PR_SET_PDEATHSIG, SIGKILL), "prctl");
    for (pthread_t thread;;) pthread_create(&thread, NULL, discard, (void *)check(accept(listener, NULL, NULL), "accept"));
}

// The files have no names, so their space is freed at the exit.
static void create_files(const char *directory) {
    for (int index = 0; index < file_count; index++) {
        char link[64];
        files[index].buffered = check(open(directory, O_TMPFILE | O_RDWR, 0600), "creating a file");
        snprintf(link, sizeof link, "/proc/self/fd/%d", files[index].buffered);
        if (method == DIRECT) files[index].direct = check(open(link, O_WRONLY | O_DIRECT), "opening for direct I/O");
    }
}

int main(int count, char **arguments) {
    int duration = 0;
    if (count == 7) {
        while (method < METHODS && strcmp(NAMES[method], arguments[2])) method++;
        file_count = atoi(arguments[3]);
        bytes = atoi(arguments[4]);
        readers = atoi(arguments[5]);
        duration = atoi(arguments[6]);
    }
    if (method == METHODS || file_count < 1 || MAX_FILES < file_count || bytes < PAGE || MEGABYTE < bytes || duration < 1) {
        fprintf(stderr, "usage: appends DIRECTORY cached|evicted|uncached|direct FILES BYTES READERS SECONDS\n"
                        "with up to %d files, and %d to %d bytes\n", MAX_FILES, PAGE, MEGABYTE);
        return 2;
    }
    start_readers();
    create_files(arguments[1]);
    pthread_t thread;
    for (long first = 0; first < THREADS && first < file_count; first++) pthread_create(&thread, NULL, write_files, (void *)first);
    usleep(500000);
    double before = appended, start = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID), machine = machine_seconds();
    sleep(duration);
    double gigabytes = (appended - before) / 1e9;
    printf("%.0f MB/s, %.2f CPU s/GB, %.2f of the machine\n", 1000 * gigabytes / (seconds(CLOCK_MONOTONIC) - start),
           (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / gigabytes, (machine_seconds() - machine) / gigabytes);
    return 0;
}
