package barnabastest

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
)

const bundleModules = "barnabas.test/bundle-"

// A release lists its bundles here; in a clone the list is empty.
//
//go:embed bundles.json
var releaseJSON []byte

type release struct {
	Version, Semver string
	SHA256          map[string]string // by platform
}

func thisRelease() (found release) {
	_ = json.Unmarshal(releaseJSON, &found)
	return found
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func platform() string {
	system := strings.Replace(runtime.GOOS, "darwin", "macos", 1)
	arch := strings.NewReplacer("amd64", "x86_64", "arm64", "aarch64").Replace(runtime.GOARCH)
	// Debian can have musl beside glibc, and Alpine a stand-in for glibc's loader.
	if exists("/lib/ld-musl-"+arch+".so.1") && !exists("/etc/ld.so.conf") {
		system = "musl"
	}
	return system + "-" + arch
}

// findProgram returns the program in BARNABAS_BIN, else this module's bundle, else the one on the PATH.
func findProgram() (string, error) {
	if chosen := os.Getenv("BARNABAS_BIN"); chosen != "" {
		return chosen, nil
	}
	name, sha256, fetch := ownBundle()
	if sha256 == "" {
		return "barnabas", nil
	}
	program, err := cachedProgram(name, sha256, fetch)
	if errors.Is(err, errDownload) {
		if installed, missing := exec.LookPath("barnabas"); missing == nil {
			fmt.Fprintf(os.Stderr, "%v\nbarnabas: the bundle is missing, so the PATH's barnabas runs: %s\n", err, installed)
			return installed, nil
		}
	}
	return program, err
}

// Command returns the program `barnabas` that this module's brokers use, with arguments.
// `go run barnabas.test/barnabastest/barnabas` runs it.
func Command(arguments ...string) (*exec.Cmd, error) {
	program, err := findProgram()
	if err != nil {
		return nil, err
	}
	if program, err = exec.LookPath(program); err != nil {
		return nil, fmt.Errorf("barnabas: %w; %s", err, installHint())
	}
	return exec.Command(program, arguments...), nil
}

// ownBundle returns this platform's bundle: its name, its checksum if there is one, and what downloads its archive.
func ownBundle() (string, string, func() (string, error)) {
	own := thisRelease()
	name := "barnabas-" + own.Version + "-" + platform()
	return name, own.SHA256[platform()], sync.OnceValues(func() (string, error) {
		folder, err := download(bundleModules + platform() + "@v" + own.Semver)
		return filepath.Join(folder, name+".tar.gz"), err
	})
}

// Fetch puts this platform's broker into Go's module cache and unpacks it, so that tests can then run offline.
// It returns the program's path. `go run barnabas.test/barnabastest/fetch` calls it.
func Fetch() (string, error) {
	name, sha256, fetch := ownBundle()
	if chosen := os.Getenv("BARNABAS_BIN"); chosen != "" || sha256 == "" {
		program, err := exec.LookPath(cmp.Or(chosen, "barnabas"))
		if err != nil {
			return "", fmt.Errorf("barnabas: %w; %s", err, installHint())
		}
		return program, nil
	}
	// Even if it is unpacked: a build may keep only the module cache.
	if _, err := fetch(); err != nil {
		return "", err
	}
	return cachedProgram(name, sha256, fetch)
}

var errDownload = errors.New("barnabas: cannot download the broker")

// download fetches a module through the user's GOPROXY. A requirement in go.mod would make every user download
// the bundles of all platforms.
func download(module string) (string, error) {
	cmd := exec.Command("go", "mod", "download", "-json", module)
	cmd.Dir = string(filepath.Separator) // outside the user's module, whose go.sum must not change
	// No checksum database knows the module. Its archive is checked against bundles.json instead.
	// Of the user's flags, those for a main module, such as -mod, would fail here.
	flags := regexp.MustCompile(`-?-modcacherw\S*`).FindString(os.Getenv("GOFLAGS"))
	cmd.Env = append(os.Environ(), "GONOSUMDB=barnabas.test", "GOFLAGS="+flags, "GOWORK=off")
	output, err := cmd.Output()
	var found struct{ Dir, Error string }
	_ = json.Unmarshal(output, &found)
	if found.Dir != "" {
		return found.Dir, nil
	}
	if failed := new(exec.ExitError); errors.As(err, &failed) {
		err = errors.New(found.Error + string(failed.Stderr))
	}
	const offline = "To test offline, first run `go run barnabas.test/barnabastest/fetch`, with the same BARNABAS_CACHE"
	return "", fmt.Errorf("%w with `go mod download %s`: %v; %s. %s", errDownload, module, err, installHint(), offline)
}

// repairHint says how to repair a program that is in the cache.
func repairHint(program string) string {
	found := regexp.MustCompile(`(.*[/\\]bundles[/\\]barnabas-[^/\\]+)[/\\]bin[/\\]`).FindStringSubmatch(program)
	if found == nil {
		return ""
	}
	return "\nIf the bundle is damaged, delete " + found[1] + " to have it unpacked again. " +
		"If programs may not run there, set BARNABAS_CACHE to another folder."
}

// installHint says how to get the program on this platform.
func installHint() string {
	const orElse = "and put barnabas on the PATH, or set BARNABAS_BIN to the program's path"
	own, file := thisRelease(), ".tar.gz"
	switch {
	case own.Version == "":
		return "install Barnabas with `pipx install PATH_OF_ITS_CLONE` " + orElse
	case own.SHA256[platform()] != "":
		return "add the release's Go modules to GOPROXY and leave BARNABAS_BIN unset, or set it to the program's path"
	case platform() == "musl-x86_64" || platform() == "musl-aarch64":
		file = strings.Replace(platform(), "musl-", "-cp314-abi3-musllinux_1_2_", 1) + ".whl"
	}
	command := "pipx install './barnabas-" + own.Version + file + "[web,registry,testing]'"
	return fmt.Sprintf("there is no bundle for %s. In the release's folder, run `%s` %s", platform(), command, orElse)
}
