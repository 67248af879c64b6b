/* The executables etcd, etcdctl and etcdutl.
 *
 * The launcher does what must happen before Python starts: it holds back signals, opens closed standard streams and
 * isolates the interpreter from the environment. pyetcd/cli/executables.py does the rest. The build defines:
 *
 *   PROGRAM  The program to run, so the file may be renamed. "python3" is the plain interpreter, for sys.executable.
 *   RUNTIME  The name of the folder with the bundled interpreter and modules, which run in this process. It contains
 *            a hash of their contents, so an upgrade never changes the files of a running member.
 *            A wheel has no RUNTIME and starts the Python that it was installed for.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/file.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define FAIL(...) (fprintf(stderr, PROGRAM ": " __VA_ARGS__), exit(1))
#define IS_INTERPRETER (strcmp(PROGRAM, "python3") == 0)

static void exit_as_go_does(int) {
    _exit(2);
}

/* SIGTERM ends the process at once. Other signals wait until Python has set their actions. */
static void hold_signals() {
    if (getpid() == 1) /* default actions do not apply to process 1 */
        signal(SIGTERM, exit_as_go_does);
    sigset_t held;
    sigfillset(&held);
    sigdelset(&held, SIGTERM);
    sigprocmask(SIG_SETMASK, &held, nullptr);
}

/* Otherwise the next file would get the descriptor, and log lines would be written into it. */
static void open_closed_streams() {
    for (int stream = 0; stream <= STDERR_FILENO; stream++)
        if (fcntl(stream, F_GETFD) < 0 && open("/dev/null", O_RDWR) < 0)
            FAIL("open /dev/null: %s\n", strerror(errno));
}

static char *own_folder() {
    char *path = realpath("/proc/self/exe", nullptr);
    if (!path) /* a chroot without /proc */
        path = realpath((const char *)getauxval(AT_EXECFN), nullptr);
    if (!path)
        FAIL("cannot find its own executable: %s\n", strerror(errno));
    *strrchr(path, '/') = '\0';
    return path;
}

static char *join(const char *folder, const char *name) {
    char *path;
    if (asprintf(&path, "%s/%s", folder, name) < 0)
        FAIL("out of memory\n");
    return path;
}

/* Return the command line with `count` words in place of the program's name. */
static char **prefixed(char **words, size_t count, int argc, char **argv) {
    char **all = calloc(count + argc, sizeof *all);
    if (!all)
        FAIL("out of memory\n");
    memcpy(all, words, count * sizeof *all);
    memcpy(all + count, argv + 1, (argc - 1) * sizeof *all);
    return all;
}

#ifdef RUNTIME

static const char *const PLACES[] = {
    "lib/pyetcd/" RUNTIME,         /* the unpacked tarball */
    "../lib/pyetcd/kept/" RUNTIME, /* the Debian package's copy, which dpkg does not delete in an upgrade */
    "../lib/pyetcd/" RUNTIME,      /* installed under a prefix such as /usr/local */
    "../../" RUNTIME,              /* the runtime's own bin/ */
};

/* Find the runtime, and lock it for the life of the process so that `remove-unused` leaves it alone. */
static char *lock_runtime(const char *folder) {
    for (size_t at = 0; at < COUNT(PLACES); at++) {
        char *place = join(folder, PLACES[at]);
        char *runtime = realpath(place, nullptr);
        int descriptor = runtime ? open(runtime, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
        if (descriptor >= 0) {
            flock(descriptor, LOCK_SH | LOCK_NB); /* a file system without locks must not prevent a start */
            return runtime;
        }
        if (errno != ENOENT && errno != ENOTDIR)
            FAIL("open %s: %s\n", place, strerror(errno));
        free(place);
    }
    int prefix = strlen(folder);
    if (prefix >= 4 && strcmp(folder + prefix - 4, "/bin") == 0)
        prefix -= 4;
    FAIL("%.*s/lib/pyetcd/" RUNTIME " is missing.\n"
         "This executable needs the lib folder of its tarball. Run this in the unpacked tarball:\n\n"
         "    cp -r lib '%.*s/'\n",
         prefix, folder, prefix, folder);
}

static int run(const char *folder, int argc, char **argv) {
    char *runtime = lock_runtime(folder);
    void *library = dlopen(join(runtime, "lib/libpython.so"), RTLD_LAZY | RTLD_GLOBAL);
    int (*python)(int, char **) = library ? dlsym(library, "Py_BytesMain") : nullptr;
    if (!python)
        FAIL("cannot load its interpreter: %s\n", dlerror());
    /* bin/python3._pth lists the only folders that Python searches. */
    char *words[] = {
        join(runtime, "bin/python3"), "-ISB", "-Xutf8", "-Xlauncher",
        "-c", "from pyetcd.cli.executables import launched, " PROGRAM "; launched(" PROGRAM ")", argv[0],
    };
    size_t count = IS_INTERPRETER ? 3 : COUNT(words);
    return python(count + argc - 1, prefixed(words, count, argc, argv));
}

#else

/* Outside a virtual environment, only the first line of the script knows which Python the wheel belongs to. */
static int run(const char *folder, int argc, char **argv) {
    char *script = join(folder, "pyetcd-" PROGRAM);
    char *isolated[] = {join(folder, "python"), "-I", "-Xutf8", script};
    bool is_virtual = access(join(folder, "../pyvenv.cfg"), F_OK) == 0;
    char **command = is_virtual ? prefixed(isolated, COUNT(isolated), argc, argv) : prefixed(&script, 1, argc, argv);
    if (getpid() == 1) { /* exec drops the handler, but keeps a pending signal */
        sigset_t all;
        sigfillset(&all);
        sigprocmask(SIG_SETMASK, &all, nullptr);
    }
    execv(command[0], command);
    FAIL("cannot run %s: %s\nLink to the installed executable instead of copying it.\n", command[0], strerror(errno));
}

#endif

int main(int argc, char **argv) {
    if (!IS_INTERPRETER)
        hold_signals();
    open_closed_streams();
    if (argc < 1)
        FAIL("started without a name\n");
    /* Python obeys these two even in isolated mode. */
    unsetenv("PYTHONEXECUTABLE");
    unsetenv("__PYVENV_LAUNCHER__");
    return run(own_folder(), argc, argv);
}
