#include "tests/world/library/signals.h"

#include <stdarg.h>
#include <sys/prctl.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/counter.h"
#include "tests/world/library/world.h"

/* -- delivery -- */

int signals_send(struct process *process, int number) {
    world_record("sends a signal", (uint64_t)process->pid, (uint64_t)number);
    bool is_own = current_task != NULL && current_task->process == process;
    if (number == SIGKILL)
        return is_own ? (int)KERNEL(kill, process->pid, SIGKILL) : process_kill(process);
    if (number == SIGSTOP || number == SIGCONT) process->is_stopped = number == SIGSTOP;
    if (number == SIGSTOP) return 0;
    process->pending_signals |= UINT64_C(1) << (number - 1);
    process->last_sender = current_task != NULL ? current_task->process->pid : 0;
    scheduler_wake_task(process->main_task);
    return 0;
}

/* What raising the signal now does to a call that the thread is waiting in. */
static enum wakeup effect_of(int number) {
    struct sigaction action;
    sigset_t blocked;
    REAL(sigaction)(number, NULL, &action);
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    if (action.sa_handler == SIG_DFL || action.sa_handler == SIG_IGN ||
        sigismember(&blocked, number))
        return WAKEUP_WOKEN;
    return (action.sa_flags & SA_RESTART) != 0 ? WAKEUP_RESTARTABLE : WAKEUP_INTERRUPTED;
}

static void raise_here(siginfo_t *info, enum wakeup *inout_wakeup) {
    int error = errno;
    enum wakeup effect = effect_of(info->si_signo);
    if (effect > *inout_wakeup) *inout_wakeup = effect;
    scheduler_note_kernel_change(); // For a signalfd.
    KERNEL(rt_tgsigqueueinfo, current_task->process->pid, gettid(), info->si_signo, info);
    errno = error;
}

static void expire(struct signal_timer *timer, uint64_t now_ns, enum wakeup *inout_wakeup) {
    if (timer->expires_ns == 0 || timer->expires_ns > now_ns) return;
    timer->expires_ns = timer->interval_ns == 0 ? 0 : now_ns + timer->interval_ns;
    siginfo_t info = {.si_signo = timer->number, .si_code = SI_TIMER};
    info.si_value = timer->value;
    raise_here(&info, inout_wakeup);
}

enum wakeup signals_deliver(void) {
    struct process *process = current_task->process;
    enum wakeup wakeup = WAKEUP_WOKEN;
    expire(&current_task->cpu_timer, current_task->cpu_ns, &wakeup);
    if (current_task != process->main_task) return wakeup;
    expire(&process->alarm, world->now_ns, &wakeup);
    while (process->pending_signals != 0) {
        int number = __builtin_ctzll(process->pending_signals) + 1;
        process->pending_signals &= process->pending_signals - 1;
        siginfo_t info = {.si_signo = number, .si_code = SI_USER};
        info.si_pid = process->last_sender;
        raise_here(&info, &wakeup);
    }
    return wakeup;
}

uint64_t signals_next_ns(void) {
    const struct process *process = current_task->process;
    if (current_task != process->main_task) return NEVER;
    if (process->pending_signals != 0) return world->now_ns;
    return process->alarm.expires_ns != 0 ? process->alarm.expires_ns : NEVER;
}

/* -- sending -- */

static int send_to_group(pid_t group, int number) {
    int status = fail_with(ESRCH);
    struct process *own = current_task->process;
    for (uint32_t i = 0; i < world->processes.end; i++) {
        struct process *process = &world->processes.items[i];
        if (process->pid != 0 && process != own && getpgid(process->pid) == group)
            status = signals_send(process, number);
    }
    return getpgrp() == group ? signals_send(own, number) : status;
}

EXPORT int kill(pid_t pid, int number) {
    if (!is_simulated() || number <= 0 || number >= NSIG) return REAL(kill)(pid, number);
    scheduler_call(0);
    struct process *process = pid > 0 ? process_find(pid) : NULL;
    if (pid > 0 && process == NULL) return REAL(kill)(pid, number);
    int status = pid > 0 ? signals_send(process, number)
                         : send_to_group(pid == 0 ? getpgrp() : -pid, number);
    if (current_task->process->is_stopped) scheduler_pause(0);
    (void)signals_deliver();
    return status;
}

EXPORT int killpg(pid_t group, int number) {
    return kill(-group, number);
}

EXPORT int prctl(int option, ...) {
    va_list list;
    va_start(list, option);
    unsigned long words[4];
    for (size_t i = 0; i < COUNT_OF(words); i++)
        words[i] = va_arg(list, unsigned long);
    va_end(list);
    if (option != PR_SET_PDEATHSIG || !is_simulated())
        return REAL(prctl)(option, words[0], words[1], words[2], words[3]);
    current_task->process->death_signal = (int)words[0];
    return 0;
}

/* -- SIGCHLD -- */

static struct sigaction child_action;

/* The kernel's own signal is dropped. process_remove sends another at a reproducible moment. */
static void on_child(int number, siginfo_t *info, void *context) {
    if (info->si_code > 0) return;
    if ((child_action.sa_flags & SA_SIGINFO) != 0)
        child_action.sa_sigaction(number, info, context);
    else
        child_action.sa_handler(number);
}

EXPORT int sigaction(int number, const struct sigaction *action, struct sigaction *out_previous) {
    if (number == SIGSEGV && counter_is_emulated) action = NULL;
    if (number != SIGCHLD || !is_simulated()) return REAL(sigaction)(number, action, out_previous);
    struct sigaction previous = child_action;
    struct sigaction installed;
    REAL(sigaction)(number, NULL, &installed);
    if (installed.sa_sigaction != on_child) previous = installed;
    if (action != NULL) {
        bool is_handled = action->sa_handler != SIG_DFL && action->sa_handler != SIG_IGN;
        current_task->process->handles_children = is_handled;
        installed = child_action = *action;
        if (is_handled) {
            installed.sa_sigaction = on_child;
            installed.sa_flags |= SA_SIGINFO | SA_RESTART;
        }
        REAL(sigaction)(number, &installed, NULL);
    }
    if (out_previous != NULL) *out_previous = previous;
    return 0;
}

EXPORT sighandler_t signal(int number, sighandler_t handler) {
    if (number != SIGCHLD || !is_simulated()) return REAL(signal)(number, handler);
    struct sigaction previous;
    sigaction(number, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_RESTART},
              &previous);
    return previous.sa_handler;
}

/* -- waiting for signals -- */

bool signals_swap_mask(const sigset_t *mask, sigset_t *out_previous) {
    sigset_t pending;
    sigpending(&pending);
    bool is_let_through = false;
    for (int number = 1; number < SIGRTMIN; number++)
        if (sigismember(&pending, number) == 1 && !sigismember(mask, number)) is_let_through = true;
    pthread_sigmask(SIG_SETMASK, mask, out_previous);
    return is_let_through;
}

EXPORT int pause(void) {
    if (!is_simulated()) return REAL(pause)();
    while (!is_by_signal(scheduler_wait(NULL, NEVER))) {
    }
    return fail_with(EINTR);
}

EXPORT int sigsuspend(const sigset_t *mask) {
    if (!is_simulated()) return REAL(sigsuspend)(mask);
    sigset_t previous;
    if (!signals_swap_mask(mask, &previous)) pause();
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return fail_with(EINTR);
}

EXPORT int sigtimedwait(const sigset_t *wanted, siginfo_t *info, const struct timespec *limit) {
    if (!is_simulated()) return REAL(sigtimedwait)(wanted, info, limit);
    scheduler_call(0);
    uint64_t deadline_ns = clock_deadline_after(limit);
    for (;;) {
        int number = REAL(sigtimedwait)(wanted, info, &(struct timespec){0});
        if (number > 0 || world->now_ns >= deadline_ns) return number;
        if (is_by_signal(scheduler_wait(NULL, deadline_ns))) return fail_with(EINTR);
    }
}

/* -- timers. A thread has one on its CPU time, and a process has one on the clock. -- */

EXPORT unsigned alarm(unsigned seconds) {
    if (!is_simulated()) return REAL(alarm)(seconds);
    struct process *process = current_task->process;
    uint64_t left_ns = larger(process->alarm.expires_ns, world->now_ns) - world->now_ns;
    process->alarm = (struct signal_timer){
        .expires_ns = seconds == 0 ? 0 : world->now_ns + seconds * SECOND, .number = SIGALRM};
    scheduler_wake_task(process->main_task);
    return (unsigned)((left_ns + SECOND - 1) / SECOND);
}

EXPORT int timer_create(clockid_t clock, struct sigevent *event, timer_t *out_timer) {
    if (!is_simulated()) return REAL(timer_create)(clock, event, out_timer);
    struct signal_timer *timer =
        clock == CLOCK_THREAD_CPUTIME_ID ? &current_task->cpu_timer : &current_task->process->alarm;
    *timer = (struct signal_timer){.number = event == NULL ? SIGALRM : event->sigev_signo};
    if (event != NULL) timer->value = event->sigev_value;
    *out_timer = timer;
    return 0;
}

EXPORT int timer_settime(timer_t id, int flags, const struct itimerspec *times,
                         struct itimerspec *out_previous) {
    if (!is_simulated()) return REAL(timer_settime)(id, flags, times, out_previous);
    REQUIRE(flags == 0 && out_previous == NULL, "timer_settime is simulated only for intervals");
    struct signal_timer *timer = id;
    uint64_t now_ns = timer == &current_task->cpu_timer ? current_task->cpu_ns : world->now_ns;
    uint64_t delay_ns = ns_of(&times->it_value);
    timer->expires_ns = delay_ns == 0 ? 0 : now_ns + delay_ns;
    timer->interval_ns = ns_of(&times->it_interval);
    return 0;
}

EXPORT int timer_delete(timer_t id) {
    if (!is_simulated()) return REAL(timer_delete)(id);
    ((struct signal_timer *)id)->expires_ns = 0;
    return 0;
}
