// A minimal epoll server that only responds to requests. `bench/run` measures it as the
// baseline for the broker.
//
// Usage: answers [FILE [PORT...]]
//
// The server prints its port, and sends a Heartbeat v3 response for each request. With FILE, it
// appends each request to that file. With PORTs, it also forwards each request to those local
// servers, and waits for their responses before it sends its own.
#include <arpa/inet.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { ROOM = 1 << 18, ANSWER = 14, COPIES = 8 };

static int copies[COPIES], copied;

struct connection {
    int socket;
    size_t held;
    char bytes[ROOM];
};

static struct sockaddr_in at(int port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

// Forwards requests to the other servers, and waits for their responses.
static int copy(const char *requests, size_t length, size_t answered) {
    static char answers[ROOM];
    for (int n = 0; n < copied; n++)
        if (write(copies[n], requests, length) != (ssize_t)length) return 0;
    for (int n = 0; n < copied; n++)
        if (recv(copies[n], answers, answered, MSG_WAITALL) != (ssize_t)answered) return 0;
    return 1;
}

// Responds to every complete request, and keeps the incomplete one.
static int serve(struct connection *from, int file) {
    static char answers[ROOM];
    ssize_t came = read(from->socket, from->bytes + from->held, ROOM - from->held);
    if (came <= 0) return 0;
    from->held += came;
    size_t done = 0, said = 0;
    while (from->held - done >= 12) {
        // A request starts with its length, API key, version and correlation id.
        uint32_t length;
        memcpy(&length, from->bytes + done, 4);
        length = ntohl(length);
        if (length > ROOM - 4 || from->held - done < length + 4) break;
        memcpy(answers + said, (char[ANSWER]){0, 0, 0, ANSWER - 4}, ANSWER);
        memcpy(answers + said + 4, from->bytes + done + 8, 4);
        done += length + 4;
        said += ANSWER;
    }
    if (file >= 0 && done && write(file, from->bytes, done) != (ssize_t)done) return 0;
    if (done && !copy(from->bytes, done, said)) return 0;
    memmove(from->bytes, from->bytes + done, from->held - done);
    from->held -= done;
    return !said || write(from->socket, answers, said) == (ssize_t)said;
}

int main(int count, char **arguments) {
    int file = count > 1 ? open(arguments[1], O_WRONLY | O_APPEND | O_CREAT, 0600) : -1;
    for (; copied < count - 2 && copied < COPIES; copied++) {
        struct sockaddr_in there = at(atoi(arguments[2 + copied]));
        copies[copied] = socket(AF_INET, SOCK_STREAM, 0);
        if (connect(copies[copied], (struct sockaddr *)&there, sizeof there)) return 1;
    }
    struct sockaddr_in here = at(0);
    socklen_t size = sizeof here;
    int listener = socket(AF_INET, SOCK_STREAM, 0), ready = epoll_create1(0);
    if (bind(listener, (struct sockaddr *)&here, size) || listen(listener, 4096)) return 1;
    getsockname(listener, (struct sockaddr *)&here, &size);
    printf("%d\n", ntohs(here.sin_port));
    fflush(stdout);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = 0}, events[256];
    epoll_ctl(ready, EPOLL_CTL_ADD, listener, &event);
    for (;;) {
        int came = epoll_wait(ready, events, 256, -1);
        for (int n = 0; n < came; n++) {
            struct connection *from = events[n].data.ptr;
            if (!from) {
                from = calloc(1, sizeof *from);
                if (!from) return 1;
                from->socket = accept(listener, 0, 0);
                event.data.ptr = from;
                epoll_ctl(ready, EPOLL_CTL_ADD, from->socket, &event);
            } else if (!serve(from, file)) {
                close(from->socket);
                free(from);
            }
        }
    }
}
