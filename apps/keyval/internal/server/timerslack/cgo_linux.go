package timerslack

// With cgo, syscall.AllThreadsSyscall is unavailable, and without privileges a thread can set
// only its own slack. So each thread gets a signal whose handler does that, as in libc's setuid.
// The signal is SIGURG, which Go uses for preemption: no Go thread blocks it, and a spurious one
// is harmless.
//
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

static unsigned long slack;
static struct sigaction previous;
static struct timespec deadline;
static int awaited; // the thread that is to post handled
static sem_t handled;
static int timed_out;

static void handle(int sig, siginfo_t *info, void *context) {
	int saved = errno;
	prctl(PR_SET_TIMERSLACK, slack, 0UL, 0UL, 0UL);
	if (__sync_bool_compare_and_swap(&awaited, syscall(SYS_gettid), 0)) {
		sem_post(&handled);
	}
	errno = saved;
	if (previous.sa_handler == SIG_DFL || previous.sa_handler == SIG_IGN) {
		return;
	}
	if (previous.sa_flags & SA_SIGINFO) {
		previous.sa_sigaction(sig, info, context);
	} else {
		previous.sa_handler(sig);
	}
}

static int install_handler(unsigned long ns) {
	struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
	sigfillset(&action.sa_mask);
	slack = ns;
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec++; // a thread may exit, or belong to C code that blocks the signal
	return sem_init(&handled, 0, 0) == 0 &&
		sigaction(SIGURG, NULL, &previous) == 0 &&
		sigaction(SIGURG, &action, NULL) == 0;
}

static void relax_thread(int tid) {
	__atomic_store_n(&awaited, tid, __ATOMIC_SEQ_CST);
	if (syscall(SYS_tgkill, getpid(), tid, SIGURG) != 0) {
		return;
	}
	int failed;
	do {
		failed = sem_timedwait(&handled, &deadline);
	} while (failed && errno == EINTR);
	timed_out |= failed;
}

// restore_handler keeps the handler in place if a signal may still arrive.
static void restore_handler(void) {
	if (!timed_out) {
		sigaction(SIGURG, &previous, NULL);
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
