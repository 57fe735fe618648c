/* Lets the programs of a guest read the clock without a system call, as they do on every real machine.
 *
 * In User Mode Linux, each reading takes some 20 microseconds instead of 0.03, and event loops read it all the
 * time. This library asks the kernel about twenty times a second, and counts the processor's cycles in
 * between. Containers and programs in Go do not load it. */
#include <stdint.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define SECOND 1000000000
#define MOST_CYCLES 100000000

/* Of this thread: the first and the latest answer of the kernel. */
static __thread __attribute__((tls_model("initial-exec"))) struct {
  uint64_t first_cycles, cycles, valid_cycles;
  int64_t first, monotonic, realtime;
  double per_cycle;
} known;
/* No thread may see the monotonic clock go back. */
static int64_t latest;

static int64_t ask_kernel(clockid_t clock) {
  struct timespec now;
  syscall(SYS_clock_gettime, clock, &now);
  return now.tv_sec * SECOND + now.tv_nsec;
}

/* Returns the nanoseconds since the kernel was asked, and asks it if that is too long ago. */
static int64_t elapsed(void) {
  uint64_t before = __rdtsc();
  if (before - known.cycles < known.valid_cycles) return (before - known.cycles) * known.per_cycle;
  known.valid_cycles = 0;
  known.realtime = ask_kernel(CLOCK_REALTIME);
  known.monotonic = ask_kernel(CLOCK_MONOTONIC);
  known.cycles = __rdtsc();
  /* If the thread was interrupted, nobody knows to which cycle the answers belong. */
  if (known.cycles - before > MOST_CYCLES / 200) return 0;
  if (!known.first) {
    known.first = known.monotonic;
    known.first_cycles = known.cycles;
    return 0;
  }
  /* The speed is trusted only for a part of the time over which it was measured. */
  uint64_t measured = known.cycles - known.first_cycles;
  known.per_cycle = (double)(known.monotonic - known.first) / measured;
  known.valid_cycles = measured / 4 < MOST_CYCLES ? measured / 4 : MOST_CYCLES;
  return 0;
}

int clock_gettime(clockid_t clock, struct timespec *result) {
  int is_realtime = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
  if (!is_realtime && clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE)
    return syscall(SYS_clock_gettime, clock, result);
  int64_t now = elapsed();
  now += is_realtime ? known.realtime : known.monotonic;
  if (!is_realtime) {
    int64_t seen = __atomic_load_n(&latest, __ATOMIC_RELAXED);
    while (seen < now && !__atomic_compare_exchange_n(&latest, &seen, now, 1, __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {}
    if (seen > now) now = seen;
  }
  result->tv_sec = now / SECOND;
  result->tv_nsec = now % SECOND;
  return 0;
}

int gettimeofday(struct timeval *result, void *zone) {
  struct timespec now;
  if (zone) return syscall(SYS_gettimeofday, result, zone);
  clock_gettime(CLOCK_REALTIME, &now);
  result->tv_sec = now.tv_sec;
  result->tv_usec = now.tv_nsec / 1000;
  return 0;
}
