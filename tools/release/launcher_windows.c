/* The Windows bundle's bin\barnabas.exe: runs the bundle's Python, wherever the bundle is.
 *
 * Windows cannot replace a process, so this one waits and passes on the exit code. A batch file was rejected:
 * it parses the arguments again, and Node.js and Go cannot start one as a program.
 */
#include <stdio.h>
#include <wchar.h>
#include <windows.h>

enum { EXIT_CANNOT_RUN = 126, CHARS_MAX = 32768 };

/* As in launcher.c. */
static const wchar_t OPTIONS[] = L"-I -B -Xbarnabas_bundle -m barnabas";

static int fail(const wchar_t *what) {
    DWORD error = GetLastError();
    const char *why = "it is missing. Unpack the whole bundle, and put its bin on the PATH instead of copying barnabas.exe";
    char message[512] = "";
    if (error != ERROR_FILE_NOT_FOUND && error != ERROR_PATH_NOT_FOUND) {
        DWORD flags = FORMAT_MESSAGE_FROM_SYSTEM | FORMAT_MESSAGE_IGNORE_INSERTS | FORMAT_MESSAGE_MAX_WIDTH_MASK;
        FormatMessageA(flags, NULL, error, 0, message, sizeof message, NULL);
        why = message;
    }
    static char name[3 * CHARS_MAX];
    WideCharToMultiByte(CP_UTF8, 0, what, -1, name, sizeof name, NULL, NULL);
    fprintf(stderr, "barnabas: cannot run %s: %s (error %lu)\n", name, why, error);
    return EXIT_CANNOT_RUN;
}

/* The command line after the program's name, which has no escapes. Python parses the rest. */
static const wchar_t *given_arguments() {
    const wchar_t *at = GetCommandLineW();
    for (BOOL is_quoted = FALSE; *at && (is_quoted || (*at != L' ' && *at != L'\t')); at++)
        is_quoted ^= *at == L'"';
    return at;
}

/* The console sends Ctrl-C and Ctrl-Break to Python too. Unlike ignoring them, a handler is not inherited. */
static BOOL WINAPI leave_to_python(DWORD) {
    return TRUE;
}

static HANDLE inherited(DWORD stream) {
    HANDLE handle = GetStdHandle(stream);
    SetHandleInformation(handle, HANDLE_FLAG_INHERIT, HANDLE_FLAG_INHERIT);
    return handle;
}

/* Python starts in a job that ends with this process. Its own children, such as a build tool's daemon, do not. */
static BOOL add_job(STARTUPINFOEXW *startup) {
    static HANDLE job;
    JOBOBJECT_EXTENDED_LIMIT_INFORMATION limits = {
        .BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | JOB_OBJECT_LIMIT_SILENT_BREAKAWAY_OK,
    };
    SIZE_T size = 0;
    InitializeProcThreadAttributeList(NULL, 1, 0, &size);
    LPPROC_THREAD_ATTRIBUTE_LIST list = startup->lpAttributeList = LocalAlloc(LPTR, size);
    return list && (job = CreateJobObjectW(NULL, NULL)) &&
           SetInformationJobObject(job, JobObjectExtendedLimitInformation, &limits, sizeof limits) &&
           InitializeProcThreadAttributeList(list, 1, 0, &size) &&
           UpdateProcThreadAttribute(list, 0, PROC_THREAD_ATTRIBUTE_JOB_LIST, &job, sizeof job, NULL, NULL);
}

int main() {
    static wchar_t python[CHARS_MAX + sizeof INTERPRETER], command[3 * CHARS_MAX];
    if (!GetModuleFileNameW(NULL, python, CHARS_MAX)) return fail(L"barnabas.exe");
    for (int level = 0; level < 2; level++) {
        wchar_t *separator = wcsrchr(python, L'\\');
        if (separator) *separator = L'\0';
    }
    wcscat(python, L"/" INTERPRETER);
    for (wchar_t *slash; (slash = wcschr(python, L'/'));) *slash = L'\\';
    const wchar_t *parts[] = {L"\"", python, L"\" ", OPTIONS, given_arguments()};
    for (size_t at = 0; at < ARRAYSIZE(parts); at++) wcscat(command, parts[at]);

    /* Even with -I, these replace sys.executable, and child processes would run another Python. */
    SetEnvironmentVariableW(L"PYTHONEXECUTABLE", NULL);
    SetEnvironmentVariableW(L"__PYVENV_LAUNCHER__", NULL);
    SetConsoleCtrlHandler(leave_to_python, TRUE);

    STARTUPINFOEXW startup = {.StartupInfo = {
        .cb = sizeof startup,
        .dwFlags = STARTF_USESTDHANDLES,
        .hStdInput = inherited(STD_INPUT_HANDLE),
        .hStdOutput = inherited(STD_OUTPUT_HANDLE),
        .hStdError = inherited(STD_ERROR_HANDLE),
    }};
    /* If this process has no console, Python would open a window for one. */
    DWORD flags = EXTENDED_STARTUPINFO_PRESENT | (GetConsoleCP() ? 0 : CREATE_NO_WINDOW);
    PROCESS_INFORMATION child;
    if (!add_job(&startup) ||
        !CreateProcessW(python, command, NULL, NULL, TRUE, flags, NULL, NULL, &startup.StartupInfo, &child))
        return fail(python);

    DWORD code;
    WaitForSingleObject(child.hProcess, INFINITE);
    return GetExitCodeProcess(child.hProcess, &code) ? (int)code : fail(python);
}
