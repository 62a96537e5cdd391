/* SPDX-License-Identifier: MIT */
/* libfabric is loaded when the first endpoint is opened, and five of its habits are curbed.
 *
 * Locks. The provider shm of release 1.17 has a spin lock in each endpoint's shared memory, and
 * both processes take it. The client holds it during each copy of RMA. A client that is killed or
 * stopped then would make the server spin for ever. No function of the library can look at the lock
 * first. So the library's entry for pthread_spin_lock in its table of imports is set to a function
 * that gives up after LOCK_NS. That function lets the call end as if it had the lock, and the port
 * is closed then. An endpoint serves one peer, so nobody else suffers.
 *
 * Signals. shm takes over SIGINT, SIGTERM, SIGSEGV and SIGBUS with its first endpoint, and has no
 * option against that. The signals belong to the program. So shm's calls of sigaction set nothing.
 * The libraries of PSM, which libfabric pulls in, set handlers while they load. Those are put back.
 *
 * Keys. verbs has a cache of registered memory. It gives the peer all rights to what it registers,
 * whatever was asked for, and a key can be guessed. A client could then read and write a server's
 * buffers. So for a server, getenv says that the cache has no room, whatever the environment says.
 *
 * Room. shm makes its file sparse. If anybody fills /dev/shm later, the next new page kills the
 * process by SIGBUS. So its ftruncate allocates the pages, or fails.
 *
 * Files. shm takes over a file of its name that is there already, whoever has made it, and believes
 * the pointers in it. Any user can see the names. So its shm_open refuses what is not ours alone.
 *
 * I1. All replacements act as the originals outside libfabric_enter and libfabric_leave. The
 *     program may use the same library for its MPI.
 * I2. Each entry changes by one store, so another thread may be inside the library meanwhile.
 * I3. A page that the loader has made read-only is read-only again afterwards.
 * I4. The entries point into our code, so that is never unloaded (nodelete in lib/meson.build).
 *
 * Rejected. Symbols of our own with these names would replace them for the whole program. A thread
 * that may hang for each endpoint would cost each message a switch.
 *
 * Limits. The call that has given up works on queues that the peer has left half changed. Only the
 * server's own user can be that peer. If we open the first shm endpoint of a process, its MPI gets
 * no handlers either, and leaves its files in /dev/shm after a signal. */
#include "env/fabric/fabric_port.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "env/linux.h"

#define LIBRARY "libfabric.so.1"
#define LOCK_NS (400 * NS_PER_MS) /* well below the lease of a server */
enum {
    LOCK_TRIES = 256, /* before the processor is offered to the holder */
    LOCK_YIELDS = 16, /* at least: the time may have passed while this process was stopped */
};

static thread_local struct {
    bool inside;
    bool gave_up;
    bool serves;
} guard;

static const struct libfabric *loaded;

void libfabric_enter(void)
{
    guard.inside = true;
    guard.gave_up = false;
}

void libfabric_serve(void)
{
    guard.serves = true;
}

bool libfabric_leave(void)
{
    guard.inside = false;
    return !guard.gave_up;
}

static bool lock_soon(pthread_spinlock_t *lock)
{
    for (uint32_t i = 0; i < LOCK_TRIES; i++) {
        if (pthread_spin_trylock(lock) == 0)
            return true;
    }
    return false;
}

static int bounded_lock(pthread_spinlock_t *lock)
{
    if (!guard.inside) /* I1 */
        return pthread_spin_lock(lock);
    uint64_t end_ns = 0;
    for (uint32_t yields = 0; !lock_soon(lock) && !guard.gave_up; yields++) {
        const uint64_t now_ns = linux_now_ns();
        end_ns = end_ns ? end_ns : now_ns + LOCK_NS;
        guard.gave_up = yields >= LOCK_YIELDS && now_ns >= end_ns;
        (void)sched_yield(); /* it cannot fail */
    }
    return 0;
}

static int no_sigaction(int signo, const struct sigaction *action, struct sigaction *ret_old)
{
    return sigaction(signo, guard.inside ? NULL : action, ret_old); /* I1 */
}

static const char *no_cache_getenv(const char *name)
{
    const bool hides = guard.inside && guard.serves && strcmp(name, "FI_MR_CACHE_MAX_COUNT") == 0;
    return hides ? "0" : getenv(name); /* I1 */
}

static int allocating_ftruncate(int fd, off_t bytes)
{
    return guard.inside ? fallocate(fd, 0, 0, bytes) : ftruncate(fd, bytes); /* I1 */
}

static int private_shm_open(const char *name, int flags, mode_t mode)
{
    const int fd = shm_open(name, flags, mode);
    struct stat file;
    if (fd < 0 || !guard.inside) /* I1 */
        return fd;
    if (fstat(fd, &file) == 0 && file.st_uid == geteuid() && !(file.st_mode & (S_IRWXG | S_IRWXO)))
        return fd;
    close(fd);
    errno = EACCES;
    return -1;
}

/* ---- the table of imports -------------------------------------------------------------------- */

static uintptr_t dynamic_value(const struct link_map *map, ElfW(Sxword) tag)
{
    const ElfW(Dyn) *entry = map->l_ld;
    while (entry->d_tag != DT_NULL && entry->d_tag != tag)
        entry++;
    return entry->d_tag == tag ? entry->d_un.d_val : 0;
}

/* The C library has made these addresses absolute, but on some processors. */
static const void *dynamic_table(const struct link_map *map, ElfW(Sxword) tag)
{
    const uintptr_t value = dynamic_value(map, tag);
    return (const void *)(value && value < map->l_addr ? value + map->l_addr : value);
}

static uintptr_t page_of(uintptr_t place)
{
    return round_down(place, (uintptr_t)getpagesize());
}

/* For dl_iterate_phdr. 1: the loader has made the page read-only after it had filled it. */
static int is_sealed_by(struct dl_phdr_info *object, size_t bytes, void *page)
{
    for (size_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *part = &object->dlpi_phdr[i];
        const uintptr_t start = object->dlpi_addr + part->p_vaddr;
        if (part->p_type == PT_GNU_RELRO && (uintptr_t)page >= page_of(start) &&
            (uintptr_t)page < page_of(start + part->p_memsz))
            return 1;
    }
    return 0;
}

/* I2, I3 */
static bool entry_set(uintptr_t place, uintptr_t function)
{
    void *page = (void *)page_of(place);
    const bool sealed = dl_iterate_phdr(is_sealed_by, page) == 1;
    if (sealed && mprotect(page, 1, PROT_READ | PROT_WRITE) < 0)
        return false;
    __atomic_store_n((uintptr_t *)place, function, __ATOMIC_RELEASE);
    return !sealed || mprotect(page, 1, PROT_READ) == 0;
}

/* Functions are imported by the first table, or by the second if the library has no PLT. A library
 * that does not import the function has no such habit. */
static bool import_replace(const struct link_map *map, const char *name, uintptr_t function)
{
    static const ElfW(Sxword) tables[][2] = {{DT_JMPREL, DT_PLTRELSZ}, {DT_RELA, DT_RELASZ}};
    const ElfW(Sym) *symbols = dynamic_table(map, DT_SYMTAB);
    const char *names = dynamic_table(map, DT_STRTAB);
    for (size_t t = 0; t < ARRAY_COUNT(tables); t++) {
        const ElfW(Rela) *rows = dynamic_table(map, tables[t][0]);
        for (size_t i = 0; i < dynamic_value(map, tables[t][1]) / sizeof *rows; i++) {
            if (strcmp(names + symbols[ELF64_R_SYM(rows[i].r_info)].st_name, name) == 0 &&
                !entry_set(map->l_addr + rows[i].r_offset, function))
                return false;
        }
    }
    return true;
}

/* ---- loading --------------------------------------------------------------------------------- */

/* Another thread of the program may have set a handler meanwhile: that one stays. */
static bool is_of_psm(const struct sigaction *action)
{
    Dl_info info;
    return dladdr((void *)(uintptr_t)action->sa_handler, &info) && info.dli_fname &&
           (strstr(info.dli_fname, "infinipath") || strstr(info.dli_fname, "libpsm"));
}

static void *open_library(void)
{
    struct sigaction before[SIGSYS + 1] = {0}, now;
    for (int signo = 1; signo <= SIGSYS; signo++)
        (void)sigaction(signo, NULL, &before[signo]); /* each of these can be read */
    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_NODELETE);
    for (int signo = 1; signo <= SIGSYS; signo++) {
        if (sigaction(signo, NULL, &now) == 0 && is_of_psm(&now))
            (void)sigaction(signo, &before[signo], NULL); /* it could be set a moment ago */
    }
    return library;
}

#define FIND(name) (*(void **)&found.name = dlsym(library, "fi_" #name))

static void load(void)
{
    static struct libfabric found;
    struct link_map *map;
    void *library = open_library();
    if (library && FIND(getinfo) && FIND(freeinfo) && FIND(dupinfo) && FIND(fabric) &&
        FIND(strerror) && dlinfo(library, RTLD_DI_LINKMAP, &map) == 0 &&
        import_replace(map, "pthread_spin_lock", (uintptr_t)bounded_lock) &&
        import_replace(map, "sigaction", (uintptr_t)no_sigaction) &&
        import_replace(map, "getenv", (uintptr_t)no_cache_getenv) &&
        import_replace(map, "shm_open", (uintptr_t)private_shm_open) &&
        import_replace(map, "ftruncate", (uintptr_t)allocating_ftruncate))
        loaded = &found;
}

const struct libfabric *libfabric_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, load);
    return loaded;
}
