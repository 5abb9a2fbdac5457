// Measures ways to make appends to many files durable, without a broker. `bench/run --syncs`
// runs it.
//
// Usage: syncs DIRECTORY SECONDS FILES...
//
// DIRECTORY must be empty. The caller removes the files, because that would disturb a measurement.
//
// A round of fifty 1 KiB appends is due every 5 ms, which is 10,000 appends per second. The appends
// go round robin to files that are preallocated with FALLOC_FL_KEEP_SIZE. Like a broker, the
// program writes all rounds that are due, with one pwrite per append, and then makes them durable
// together. A round's latency starts when the round was due.
//
// The output is a Markdown table. "Process" is the CPU time of this program's threads, including
// io_uring's workers. "Machine" is the CPU time of all processes, which adds the kernel's writeback
// and journal threads, and any other program.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { RECORD = 1024, APPENDS_PER_ROUND = 50, THREADS = 8, MAX_FILES = 4096, JOURNAL_BYTES = 64 << 20, PID_LIMIT = 1 << 22 };
static const double ROUND_SECONDS = 0.005;

// The files of the current measurement. `dirty` lists those with appends that are not durable yet.
static int files[MAX_FILES], dirty[MAX_FILES], dirty_count, journal;
static long pending_appends;
static off_t journal_position;
// The source of every write: random bytes for records, and zeros for preparing files.
static char *records, *zeros;

static long check(long result, const char *call) {
    if (result >= 0) return result;
    fprintf(stderr, "syncs: %s failed: %s\n", call, strerror(errno));
    exit(1);
}
#define CHECK(call) check(call, #call)

static double seconds(clockid_t clock) {
    struct timespec now = {0};
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

// The CPU time of all processes and kernel threads since the previous call. /proc/stat is too coarse
// in a virtual machine.
static double machine_seconds(void) {
    static double previous[PID_LIMIT];
    double sum = 0;
    DIR *processes = opendir("/proc");
    if (!processes) check(-1, "opening /proc");
    for (struct dirent *entry; (entry = readdir(processes));) {
        clockid_t clock;
        int pid = atoi(entry->d_name);
        if (!pid || clock_getcpuclockid(pid, &clock)) continue;
        double now = seconds(clock);
        if (now > previous[pid]) sum += now - previous[pid];
        previous[pid] = now;
    }
    closedir(processes);
    return sum;
}

static void write_all(int file, const char *bytes, size_t length, off_t position) {
    for (size_t done = 0; done < length;) done += CHECK(pwrite(file, bytes + done, length - done, position + done));
}

static void sync_nothing(void) {}

static void sync_serially(void) {
    for (int n = 0; n < dirty_count; n++) CHECK(fdatasync(dirty[n]));
}

static void sync_file_system(void) { CHECK(syncfs(files[0])); }

// Starts the writeback of all files before waiting for any of them.
static void sync_after_writeback(void) {
    for (int n = 0; n < dirty_count; n++) CHECK(sync_file_range(dirty[n], 0, 0, SYNC_FILE_RANGE_WRITE));
    sync_serially();
}

static sem_t work, work_done;
static atomic_int next_dirty;

static void *sync_worker(void *unused) {
    for (;;) {
        CHECK(sem_wait(&work));
        for (int n; (n = next_dirty++) < dirty_count;) CHECK(fdatasync(dirty[n]));
        sem_post(&work_done);
    }
    return unused;
}

static void start_workers(void) {
    sem_init(&work, 0, 0);
    sem_init(&work_done, 0, 0);
    for (int n = 0; n < THREADS; n++) {
        pthread_t thread;
        if ((errno = pthread_create(&thread, NULL, sync_worker, NULL))) check(-1, "pthread_create");
    }
}

static void sync_on_threads(void) {
    int workers = dirty_count < THREADS ? dirty_count : THREADS;
    next_dirty = 0;
    for (int n = 0; n < workers; n++) sem_post(&work);
    for (int n = 0; n < workers; n++) CHECK(sem_wait(&work_done));
}

static struct {
    int descriptor;
    struct io_uring_params parameters;
    char *submissions, *completions;
    struct io_uring_sqe *entries;
} ring;

static void *map_ring(size_t length, off_t part) {
    void *mapped = mmap(NULL, length, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, ring.descriptor, part);
    if (mapped == MAP_FAILED) check(-1, "mapping the io_uring");
    return mapped;
}

// Returns false if io_uring is unavailable, as it is in many containers.
static bool open_ring(void) {
    struct io_uring_params *p = &ring.parameters;
    if ((ring.descriptor = syscall(SYS_io_uring_setup, MAX_FILES, p)) < 0) return false;
    ring.submissions = map_ring(p->sq_off.array + p->sq_entries * sizeof(unsigned), IORING_OFF_SQ_RING);
    ring.completions = map_ring(p->cq_off.cqes + p->cq_entries * sizeof(struct io_uring_cqe), IORING_OFF_CQ_RING);
    ring.entries = map_ring(p->sq_entries * sizeof(struct io_uring_sqe), IORING_OFF_SQES);
    for (unsigned n = 0; n < p->sq_entries; n++) ((unsigned *)(ring.submissions + p->sq_off.array))[n] = n;
    return true;
}

static void sync_with_ring(void) {
    const struct io_uring_params *p = &ring.parameters;
    atomic_uint *submitted = (atomic_uint *)(ring.submissions + p->sq_off.tail);
    atomic_uint *completed = (atomic_uint *)(ring.completions + p->cq_off.tail);
    atomic_uint *reaped = (atomic_uint *)(ring.completions + p->cq_off.head);
    const struct io_uring_cqe *results = (struct io_uring_cqe *)(ring.completions + p->cq_off.cqes);
    for (int n = 0; n < dirty_count; n++)
        ring.entries[(*submitted + n) % p->sq_entries] =
            (struct io_uring_sqe){.opcode = IORING_OP_FSYNC, .fd = dirty[n], .fsync_flags = IORING_FSYNC_DATASYNC};
    *submitted += dirty_count;
    for (int unsent = dirty_count; *completed != *submitted;)
        unsent -= CHECK(syscall(SYS_io_uring_enter, ring.descriptor, unsent, dirty_count, IORING_ENTER_GETEVENTS, NULL, 0));
    for (; *reaped != *completed; ++*reaped)
        if ((errno = -results[*reaped % p->cq_entries].res)) check(-1, "fdatasync in io_uring");
}

// The journal's blocks are already written, so its fdatasync changes no metadata. Before the
// journal is reused, a syncfs makes the files durable. That stalls the rounds here, although a
// broker could run it in the background.
static void sync_journal(void) {
    size_t length = pending_appends * RECORD;
    if (journal_position + length > JOURNAL_BYTES) {
        sync_file_system();
        journal_position = 0;
        return;
    }
    write_all(journal, records, length, journal_position);
    journal_position += length;
    CHECK(fdatasync(journal));
}

static const struct method {
    const char *name;
    void (*make_durable)(void);
    bool zeroed;
} METHODS[] = {
    {"no sync", sync_nothing, false},
    {"serial fdatasync", sync_serially, false},
    {"fdatasync on 8 threads", sync_on_threads, false},
    {"syncfs", sync_file_system, false},
    {"pre-zeroed files, syncfs", sync_file_system, true},
    {"sync_file_range, then fdatasync", sync_after_writeback, false},
    {"io_uring fdatasync", sync_with_ring, false},
    {"journal, one fdatasync", sync_journal, false},
};

static int create(off_t size, bool zeroed) {
    static int created;
    char name[32];
    snprintf(name, sizeof name, "%d.log", created++);
    int file = CHECK(open(name, O_WRONLY | O_CREAT | O_EXCL, 0600));
    CHECK(fallocate(file, FALLOC_FL_KEEP_SIZE, 0, size));
    // Larger writes would create large folios, which a small append then dirties entirely.
    for (off_t position = 0; zeroed && position < size; position += 4096) write_all(file, zeros, 4096, position);
    return file;
}

static int ascending(const void *left, const void *right) {
    return (*(const double *)left > *(const double *)right) - (*(const double *)left < *(const double *)right);
}

// Runs the rounds, and stores their latencies in milliseconds.
static void run(const struct method *method, int count, long rounds, double *latencies) {
    double start = seconds(CLOCK_MONOTONIC);
    for (long first = 0, end; first < rounds; first = end) {
        double due = start + first * ROUND_SECONDS;
        struct timespec until = {due, (due - (long)due) * 1e9};
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
        double now = seconds(CLOCK_MONOTONIC);
        for (end = first + 1; end < rounds && start + end * ROUND_SECONDS <= now;) end++;
        pending_appends = (end - first) * APPENDS_PER_ROUND;
        dirty_count = 0;
        for (long append = first * APPENDS_PER_ROUND; append < end * APPENDS_PER_ROUND; append++) {
            write_all(files[append % count], records, RECORD, append / count * RECORD);
            if (dirty_count < count) dirty[dirty_count++] = files[append % count];
        }
        method->make_durable();
        now = seconds(CLOCK_MONOTONIC);
        for (long round = first; round < end; round++) latencies[round] = (now - start - round * ROUND_SECONDS) * 1e3;
    }
}

static void measure(const struct method *method, int count, long rounds) {
    long appends = rounds * APPENDS_PER_ROUND;
    double *latencies = calloc(rounds, sizeof *latencies);
    if (!latencies) check(-1, "calloc");
    for (int n = 0; n < count; n++) files[n] = create((appends / count + 1) * RECORD, method->zeroed);
    // The journal is reused in the middle of the run, so that even a short run has one syncfs.
    long half = appends * RECORD / 2;
    journal_position = half < JOURNAL_BYTES ? JOURNAL_BYTES - half : 0;
    sync_file_system();

    machine_seconds();
    double process = seconds(CLOCK_PROCESS_CPUTIME_ID);
    run(method, count, rounds, latencies);
    process = seconds(CLOCK_PROCESS_CPUTIME_ID) - process;
    double machine = machine_seconds();

    qsort(latencies, rounds, sizeof *latencies, ascending);
    printf("| %d | %s | %.2f | %.2f | %.1f | %.1f |\n", count, method->name, latencies[rounds / 2], latencies[rounds * 99 / 100],
           process / appends * 1e6, machine / appends * 1e6);
    fflush(stdout);
    for (int n = 0; n < count; n++) CHECK(close(files[n]));
    free(latencies);
}

int main(int argc, char **argv) {
    long rounds = argc > 3 ? atof(argv[2]) / ROUND_SECONDS : 0;
    bool valid = rounds > 0;
    for (int n = 3; n < argc; n++) valid &= 0 < atoi(argv[n]) && atoi(argv[n]) <= MAX_FILES;
    if (!valid) {
        fprintf(stderr, "usage: syncs DIRECTORY SECONDS FILES..., with SECONDS at least %g and FILES from 1 to %d\n", ROUND_SECONDS, MAX_FILES);
        return 2;
    }
    CHECK(chdir(argv[1]));
    struct rlimit descriptors;
    CHECK(getrlimit(RLIMIT_NOFILE, &descriptors));
    descriptors.rlim_cur = descriptors.rlim_max;
    CHECK(setrlimit(RLIMIT_NOFILE, &descriptors));
    if (!(zeros = calloc(1, 4096)) || !(records = malloc(JOURNAL_BYTES))) check(-1, "allocating buffers");
    for (long n = 0; n < JOURNAL_BYTES; n++) records[n] = n < RECORD ? rand() : records[n - RECORD];
    journal = create(JOURNAL_BYTES, true);
    start_workers();
    bool has_ring = open_ring();
    if (!has_ring) fprintf(stderr, "syncs: skipping io_uring: %s\n", strerror(errno));

    puts("| Files | Method | p50, ms | p99, ms | Process CPU per append, µs | Machine CPU per append, µs |\n|---:|---|---:|---:|---:|---:|");
    for (int n = 3; n < argc; n++)
        for (const struct method *method = METHODS; method < METHODS + sizeof METHODS / sizeof *METHODS; method++)
            if (has_ring || method->make_durable != sync_with_ring) measure(method, atoi(argv[n]), rounds);
}
