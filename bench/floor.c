// The least work that a durable broker can do for the load of `bench/run --partitions`: no
// protocol, no checksums, no indexes and no replication. The option `--floor` runs it.
//
// Usage: floor DIRECTORY SECONDS PARTITIONS...
//
// A producer sends requests with one batch per partition, and keeps five in flight, as Kafka's
// producer does. The server appends each batch to its partition's file. A second thread makes all
// appended requests durable with one syncfs, acknowledges them, and sends their batches to a
// consumer with sendfile. The producer runs at 10,000 records per second, and then at full speed.
//
// Each line of the output has the load, the partitions, the records per second, and the CPU seconds
// per GB of the server's process.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/sendfile.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { RECORD = 1024, FULL_BATCH = 15, MAX_REQUEST = 1 << 20, IN_FLIGHT = 5, RATE = 10000, MAX_FILES = 4096 };
static const double LINGER_SECONDS = 0.005;

// The shape of the current measurement, and the two connections, each with its server end first.
static int partitions, batches, batch_bytes, files[MAX_FILES], producer[2], consumer[2];
static char buffer[MAX_REQUEST];
static sem_t appended;

static long check(long result, const char *call) {
    if (result >= 0) return result;
    fprintf(stderr, "floor: %s failed: %s\n", call, strerror(errno));
    exit(1);
}
#define CHECK(call) check(call, #call)

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void connect_pair(int pair[2]) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = CHECK(socket(AF_INET, SOCK_STREAM, 0));
    CHECK(bind(listener, (struct sockaddr *)&address, length));
    CHECK(listen(listener, 1));
    CHECK(getsockname(listener, (struct sockaddr *)&address, &length));
    CHECK(connect(pair[1] = CHECK(socket(AF_INET, SOCK_STREAM, 0)), (struct sockaddr *)&address, length));
    pair[0] = CHECK(accept(listener, NULL, NULL));
    for (int end = 0; end < 2; end++) CHECK(setsockopt(pair[end], IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)));
    close(listener);
}

static void *commit(void *unused) {
    for (long batch = 0;;) {
        int requests = 1;
        CHECK(sem_wait(&appended));
        while (sem_trywait(&appended) == 0) requests++;
        CHECK(syncfs(files[0]));
        CHECK(write(producer[0], (char[IN_FLIGHT]){0}, requests));
        for (long end = batch + requests * batches; batch < end; batch++) {
            off_t position = batch / partitions * batch_bytes, limit = position + batch_bytes;
            while (position < limit) CHECK(sendfile(consumer[0], files[batch % partitions], &position, limit - position));
        }
    }
    return unused;
}

static void serve(void) {
    pthread_t thread;
    sem_init(&appended, 0, 0);
    if ((errno = pthread_create(&thread, NULL, commit, NULL))) check(-1, "pthread_create");
    for (long batch = 0; CHECK(recv(producer[0], buffer, batches * batch_bytes, MSG_WAITALL)) == batches * batch_bytes; sem_post(&appended))
        for (int n = 0; n < batches; n++, batch++)
            CHECK(pwrite(files[batch % partitions], buffer + n * batch_bytes, batch_bytes, batch / partitions * batch_bytes));
    _exit(0);
}

static void consume(void) {
    while (CHECK(read(consumer[1], buffer, sizeof buffer))) {}
    _exit(0);
}

// Returns the number of acknowledged requests. An interval of 0 means full speed.
static long produce(double seconds, double interval) {
    long sent = 0, acknowledged = 0;
    char acks[IN_FLIGHT];
    for (double start = now(); now() < start + seconds; sent++) {
        double due = start + sent * interval;
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){due, (due - (long)due) * 1e9}, NULL);
        if (sent - acknowledged == IN_FLIGHT) acknowledged += CHECK(read(producer[1], acks, sizeof acks));
        CHECK(send(producer[1], buffer, batches * batch_bytes, 0));
    }
    while (acknowledged < sent) acknowledged += CHECK(read(producer[1], acks, sizeof acks));
    return sent;
}

static void measure(double seconds, int is_paced) {
    static int created;
    int records = is_paced ? RATE * LINGER_SECONDS : MAX_REQUEST / RECORD;
    int per_batch = !is_paced ? FULL_BATCH : records < partitions ? 1 : records / partitions;
    batch_bytes = per_batch * RECORD;
    batches = records / per_batch < partitions ? records / per_batch : partitions;
    for (int n = 0; n < partitions; n++) {
        char name[32];
        snprintf(name, sizeof name, "%d.log", created++);
        files[n] = CHECK(open(name, O_RDWR | O_CREAT | O_EXCL, 0600));
    }
    sync();
    connect_pair(producer);
    connect_pair(consumer);
    pid_t server = CHECK(fork());
    if (!server) close(producer[1]), serve();
    close(producer[0]), close(consumer[0]);
    pid_t reader = CHECK(fork());
    if (!reader) close(producer[1]), consume();

    double start = now(), per_request = batches * per_batch;
    double total = produce(seconds, is_paced ? per_request / RATE : 0) * per_request, elapsed = now() - start;
    close(producer[1]), close(consumer[1]);
    struct rusage used;
    CHECK(wait4(server, NULL, 0, &used));
    CHECK(waitpid(reader, NULL, 0));
    double cpu = used.ru_utime.tv_sec + used.ru_stime.tv_sec + (used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
    printf("%s %d %.0f %.2f\n", is_paced ? "fixed" : "full", partitions, total / elapsed, cpu / (total * RECORD / 1e9));
    fflush(stdout);
    for (int n = 0; n < partitions; n++) close(files[n]);
}

int main(int argc, char **argv) {
    int valid = argc > 3 && atof(argv[2]) > 0;
    for (int n = 3; n < argc; n++) valid &= 0 < atoi(argv[n]) && atoi(argv[n]) <= MAX_FILES;
    if (!valid) {
        fprintf(stderr, "usage: floor DIRECTORY SECONDS PARTITIONS..., with PARTITIONS from 1 to %d\n", MAX_FILES);
        return 2;
    }
    CHECK(chdir(argv[1]));
    struct rlimit descriptors;
    CHECK(getrlimit(RLIMIT_NOFILE, &descriptors));
    descriptors.rlim_cur = descriptors.rlim_max;
    CHECK(setrlimit(RLIMIT_NOFILE, &descriptors));
    for (size_t n = 0; n < sizeof buffer; n++) buffer[n] = rand();
    for (int n = 3; n < argc; n++) {
        partitions = atoi(argv[n]);
        for (int is_paced = 1; is_paced >= 0; is_paced--) measure(atof(argv[2]), is_paced);
    }
}
