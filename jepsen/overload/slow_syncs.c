/* Usage: slow_syncs FILE COMMAND...

   Becomes COMMAND, and delays each of its syncs by the microseconds in FILE (a uint32), which may
   change at any time. This uses seccomp notifications (Linux 5.5), because the server makes system
   calls without libc, and strace would slow down its other threads too. */

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The number of syncs that can be delayed concurrently. */
enum { THREADS = 16 };

static volatile const uint32_t *delay_us;
static int listener;
/* The kernel would wake all waiting threads for each notification. */
static pthread_mutex_t receiving = PTHREAD_MUTEX_INITIALIZER;

static void *delay_syncs(void *unused) {
    for (;;) {
        struct seccomp_notif call = {0};
        pthread_mutex_lock(&receiving);
        int error = ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) ? errno : 0;
        pthread_mutex_unlock(&receiving);
        /* ENOENT means that a signal has interrupted the sync. */
        if (error == ENOENT || error == EINTR) continue;
        if (error) err(1, "cannot wait for a sync");
        usleep(*delay_us);
        struct seccomp_notif_resp response = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) && errno != ENOENT) err(1, "cannot resume a sync");
    }
    return unused;
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: slow_syncs FILE COMMAND...");
    int file = open(arguments[1], O_RDONLY | O_CLOEXEC);
    if (file < 0) err(1, "cannot open %s", arguments[1]);
    delay_us = mmap(NULL, sizeof *delay_us, PROT_READ, MAP_SHARED, file, 0);
    if (delay_us == MAP_FAILED) err(1, "cannot map %s", arguments[1]);

    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) err(1, "cannot drop privileges");
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "cannot install the seccomp filter");

    /* The command keeps this process id, so that signals reach it. */
    pid_t command = getpid(), child = fork();
    if (child < 0) err(1, "cannot fork");
    if (child) {
        execvp(arguments[2], arguments + 2);
        err(1, "cannot run %s", arguments[2]);
    }
    /* The command still syncs while it shuts down after Ctrl-C. */
    signal(SIGINT, SIG_IGN);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != command) return 0;
    for (int started = 1; started < THREADS; started++) {
        pthread_t thread;
        if ((errno = pthread_create(&thread, NULL, delay_syncs, NULL))) err(1, "cannot start a thread");
    }
    delay_syncs(NULL);
}
