package timerslack

// With cgo, syscall.AllThreadsSyscall is unavailable, and without privileges a thread can set
// only its own slack. So each thread gets a signal whose handler does that, as in libc's setuid.
// A C constructor would be shorter, but would also affect importers, client commands, and the
// programs that keyval lock runs.

/*
#include <errno.h>
#include <semaphore.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define RELAX_SIGNAL (SIGRTMIN + 5)

static unsigned long slack;
static sem_t handled;
static struct sigaction previous;
static struct timespec deadline;
static int outstanding; // signals sent and not yet handled

static void handle(int sig) {
	(void)sig;
	int saved = errno;
	prctl(PR_SET_TIMERSLACK, slack, 0UL, 0UL, 0UL);
	sem_post(&handled);
	errno = saved;
}

static int install_handler(unsigned long ns) {
	struct sigaction action = {.sa_handler = handle, .sa_flags = SA_ONSTACK | SA_RESTART};
	sigfillset(&action.sa_mask);
	slack = ns;
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec++; // a thread may exit, or block the signal
	return sem_init(&handled, 0, 0) == 0 && sigaction(RELAX_SIGNAL, &action, &previous) == 0;
}

static void relax_thread(int tid) {
	if (syscall(SYS_tgkill, getpid(), tid, RELAX_SIGNAL) != 0) {
		return;
	}
	int failed;
	do {
		failed = sem_timedwait(&handled, &deadline);
	} while (failed && errno == EINTR);
	outstanding += failed != 0;
}

// restore_handler keeps the handler in place if a signal may still arrive.
static void restore_handler(void) {
	if (outstanding == 0) {
		sigaction(RELAX_SIGNAL, &previous, NULL);
	}
}
*/
import "C"

import (
	"os"
	"strconv"
	"sync"
)

var relaxThreads = sync.OnceFunc(func() {
	if C.install_handler(C.ulong(relaxed)) == 0 {
		return
	}
	// A thread may start another just before it handles the signal, so list them until no new
	// one appears.
	seen := make(map[int]bool)
	for known := -1; known < len(seen); {
		known = len(seen)
		threads, _ := os.ReadDir("/proc/self/task") // without /proc, the slack stays unchanged
		for _, t := range threads {
			if tid, err := strconv.Atoi(t.Name()); err == nil && !seen[tid] {
				seen[tid] = true
				C.relax_thread(C.int(tid))
			}
		}
	}
	C.restore_handler()
})
