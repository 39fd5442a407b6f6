#include "server/net/io/resolver.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <string.h>

#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/thread.h"
#include "server/net/io/socket.h"

enum {
    NAMES_MAX = 1024, /* Number of names that a loop remembers. */
    THREADS_MAX = 16, /* Number of lookups of a loop at the same time; others wait. */
    HOST_CAP = 256,
    PATIENCE_MS = 300, /* After this time the last good answer is used. */
};

/* One request that waits for a name. */
struct lookup {
    struct lookup *next;
    struct name *name;
    struct loop_timer *patience; /* NULL: there is no older answer. */
    lookup_done *done;
    void *arg;
};

struct name {
    struct name *next;
    char host[HOST_CAP];
    struct lookup *waiting;
    struct resolved last_good;
    uint64_t used; /* Number of the last use. */
    bool is_wanted;
    bool is_asked; /* A thread is looking it up. */
};

/* The data that the threads need. It exists until the last of them has finished, which may be after
 * the end of the loop. */
struct mail {
    pthread_mutex_t lock;
    struct loop *loop; /* NULL: the loop and the resolver no longer exist. */
    struct resolver *resolver;
    uint32_t refs;
};

struct resolver {
    struct mail *mail;
    struct name *names;
    uint32_t name_count;
    uint32_t thread_count;
    uint64_t uses;
};

struct question {
    struct mail *mail;
    char host[HOST_CAP];
    struct resolved found;
    bool is_definite; /* The name has these addresses, or none. */
};

/* -- on the threads -- */

static void take(const struct addrinfo *list, struct resolved *out) {
    *out = (struct resolved){0};
    for (; list != NULL && out->count < RESOLVED_MAX; list = list->ai_next) {
        if (list->ai_addrlen > sizeof(out->addresses[0])) continue;
        memcpy(&out->addresses[out->count++], list->ai_addr, list->ai_addrlen);
    }
}

static void mail_unref(struct mail *mail) { // Called with the lock held; releases it.
    bool is_last = --mail->refs == 0;
    pthread_mutex_unlock(&mail->lock);
    if (!is_last) return;
    pthread_mutex_destroy(&mail->lock);
    mem_free(mail);
}

static void on_answer(void *arg);

static void *ask(void *arg) {
    struct question *question = arg;
    struct mail *mail = question->mail;
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    int error = getaddrinfo(question->host, NULL, &hints, &found);
    if (error == 0) {
        take(found, &question->found);
        freeaddrinfo(found);
    }
    question->is_definite = error == 0 || error == EAI_NONAME;
    pthread_mutex_lock(&mail->lock);
    if (mail->loop != NULL) {
        loop_post(mail->loop, on_answer, question);
    } else {
        mem_free(question);
    }
    mail_unref(mail);
    return NULL;
}

/* -- on the loop -- */

static void finish(struct lookup *lookup, const struct resolved *found) {
    lookup_done *done = lookup->done;
    void *arg = lookup->arg;
    lookup_cancel(lookup);
    done(arg, found);
}

/* A callback may start or cancel other lookups. */
static void tell_waiting(struct name *name, const struct resolved *found) {
    const struct resolved answer = *found;
    while (name->waiting != NULL)
        finish(name->waiting, &answer);
}

static void start_threads(struct resolver *resolver) {
    struct name *name = resolver->names;
    for (; name != NULL && resolver->thread_count < THREADS_MAX; name = name->next) {
        if (!name->is_wanted || name->is_asked) continue;
        struct question *question = mem_alloc_zero(sizeof(*question));
        question->mail = resolver->mail;
        memcpy(question->host, name->host, HOST_CAP);
        pthread_mutex_lock(&resolver->mail->lock);
        resolver->mail->refs++;
        pthread_mutex_unlock(&resolver->mail->lock);
        pthread_t thread;
        if (thread_start(&thread, "resolver", ask, question)) {
            pthread_detach(thread);
        } else { // As when no name server answers: the last good addresses count, if there are any.
            loop_post(resolver->mail->loop, on_answer, question);
            pthread_mutex_lock(&resolver->mail->lock);
            mail_unref(resolver->mail);
        }
        resolver->thread_count++;
        name->is_asked = true;
        name->is_wanted = false;
    }
}

static struct name *find_name(const struct resolver *resolver, const char *host) {
    struct name *name = resolver->names;
    while (name != NULL && strcmp(name->host, host) != 0)
        name = name->next;
    return name;
}

static void on_answer(void *arg) {
    struct question *question = arg;
    struct resolver *resolver = question->mail->resolver;
    struct name *name = find_name(resolver, question->host);
    resolver->thread_count--;
    name->is_asked = false;
    if (question->is_definite) name->last_good = question->found;
    mem_free(question);
    tell_waiting(name, &name->last_good);
    start_threads(resolver);
}

static void on_impatience(void *arg) {
    struct lookup *lookup = arg;
    const struct resolved answer = lookup->name->last_good;
    finish(lookup, &answer);
}

/* Replaces the name that was not used for the longest time. */
static bool make_room(struct resolver *resolver) {
    if (resolver->name_count < NAMES_MAX) return true;
    struct name **oldest = NULL;
    for (struct name **link = &resolver->names; *link != NULL; link = &(*link)->next) {
        const struct name *name = *link;
        if (name->waiting != NULL || name->is_asked || name->is_wanted) continue;
        if (oldest == NULL || name->used < (*oldest)->used) oldest = link;
    }
    if (oldest == NULL) return false;
    struct name *gone = *oldest;
    *oldest = gone->next;
    mem_free(gone);
    resolver->name_count--;
    return true;
}

static struct name *find_or_add_name(struct resolver *resolver, const char *host) {
    struct name *name = find_name(resolver, host);
    if (name != NULL || strlen(host) >= HOST_CAP || !make_room(resolver)) return name;
    name = mem_alloc_zero(sizeof(*name));
    strcpy(name->host, host);
    name->next = resolver->names;
    resolver->names = name;
    resolver->name_count++;
    return name;
}

static void resolver_destroy(struct resolver *resolver);

static struct resolver *resolver_of(struct loop *loop) {
    struct loop_resolver *place = loop_resolver(loop);
    if (place->resolver != NULL) return place->resolver;
    struct resolver *resolver = mem_alloc_zero(sizeof(*resolver));
    resolver->mail = mem_alloc_zero(sizeof(*resolver->mail));
    mutex_init(&resolver->mail->lock, LOCK_LEAF);
    resolver->mail->loop = loop;
    resolver->mail->resolver = resolver;
    resolver->mail->refs = 1;
    *place = (struct loop_resolver){resolver, resolver_destroy};
    return resolver;
}

bool resolved_format(const struct resolved *found, char *out, size_t cap) {
    if (found->count == 0) return false;
    socket_format_ip(&found->addresses[0], out, cap);
    return out[0] != '\0';
}

struct lookup *lookup_start(struct loop *loop, const char *host, lookup_done *done, void *arg) {
    struct resolver *resolver = resolver_of(loop);
    struct name *name = find_or_add_name(resolver, host);
    if (name == NULL) {
        errno = EAGAIN;
        return NULL;
    }
    struct lookup *lookup = mem_alloc_zero(sizeof(*lookup));
    *lookup = (struct lookup){.next = name->waiting, .name = name, .done = done, .arg = arg};
    name->waiting = lookup;
    name->used = ++resolver->uses;
    if (name->last_good.count > 0) {
        lookup->patience = loop_timer_create(loop, on_impatience, lookup);
        loop_timer_start(lookup->patience, PATIENCE_MS, 0);
    }
    if (!name->is_asked) name->is_wanted = true;
    start_threads(resolver);
    return lookup;
}

void lookup_cancel(struct lookup *lookup) {
    if (lookup == NULL) return;
    struct lookup **link = &lookup->name->waiting;
    while (*link != lookup)
        link = &(*link)->next;
    *link = lookup->next;
    loop_timer_destroy(lookup->patience);
    mem_free(lookup);
}

bool resolve_digits(const char *host, struct resolved *out) {
    *out = (struct resolved){.count = 1};
    struct sockaddr_in *v4 = (struct sockaddr_in *)&out->addresses[0];
    struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)&out->addresses[0];
    if (inet_pton(AF_INET, host, &v4->sin_addr) == 1) {
        v4->sin_family = AF_INET;
        return true;
    }
    v6->sin6_family = AF_INET6;
    return inet_pton(AF_INET6, host, &v6->sin6_addr) == 1;
}

/* Never waits. */
static void resolver_destroy(struct resolver *resolver) {
    if (resolver == NULL) return;
    pthread_mutex_lock(&resolver->mail->lock);
    resolver->mail->loop = NULL;
    mail_unref(resolver->mail);
    while (resolver->names != NULL) {
        struct name *name = resolver->names;
        while (name->waiting != NULL)
            lookup_cancel(name->waiting);
        resolver->names = name->next;
        mem_free(name);
    }
    mem_free(resolver);
}
