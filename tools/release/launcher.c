/* A bundle's bin/barnabas: replaces itself with the bundle's Python, wherever the bundle is.
 *
 * A shell script was rejected: it needs a shell and readlink on the PATH, and changes the environment that
 * `barnabas run` passes on. On Linux this program is static, so it can explain a missing glibc.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#ifdef __APPLE__
#include <mach-o/dyld.h>
#else
#include <sys/auxv.h>
#endif

enum { EXIT_CANNOT_RUN = 126 };

/* All but the last two are also in system/interpreter.py, for child processes. */
static char *const OPTIONS[] = {"-I", "-B", "-Xbarnabas_bundle", "-m", "barnabas"};
enum { OPTION_COUNT = sizeof OPTIONS / sizeof *OPTIONS };

static int fail(const char *what, const char *why) {
    fprintf(stderr, "barnabas: cannot run %s: %s\n", what, why);
    return EXIT_CANNOT_RUN;
}

/* The path by which this program was started, which argv[0] need not be. */
static const char *own_path() {
#ifdef __APPLE__
    static char path[PATH_MAX];
    uint32_t size = sizeof path;
    return _NSGetExecutablePath(path, &size) == 0 ? path : "";
#else
    return (const char *)getauxval(AT_EXECFN);
#endif
}

int main(int count, char **given) {
    static char python[PATH_MAX + sizeof INTERPRETER];
    if (!realpath(own_path(), python)) return fail(own_path(), strerror(errno));
    for (int level = 0; level < 2; level++) {
        char *slash = strrchr(python, '/');
        if (slash) *slash = '\0';
    }
    strcat(python, "/" INTERPRETER);

    char **arguments = calloc(OPTION_COUNT + count + 2, sizeof *arguments);
    if (!arguments) return fail(python, strerror(errno));
    arguments[0] = python;
    memcpy(arguments + 1, OPTIONS, sizeof OPTIONS);
    for (int at = 1; at < count; at++) arguments[OPTION_COUNT + at] = given[at];

    /* Even with -I, these replace sys.executable, and child processes would run another Python. */
    unsetenv("PYTHONEXECUTABLE");
    unsetenv("__PYVENV_LAUNCHER__");
    execv(python, arguments);

    int error = errno;
    if (error != ENOENT) return fail(python, strerror(error));
    if (access(python, F_OK) != 0)
        return fail(python, "it is missing. Unpack the whole bundle, and link to bin/barnabas instead of copying it");
    return fail(python, "it needs glibc. On a system with musl, such as Alpine, install the musllinux wheel with pipx");
}
