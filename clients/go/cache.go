package barnabastest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

const (
	claimDuration = 20 * time.Second
	scanDuration  = 10 * time.Second
	pollInterval  = 50 * time.Millisecond
)

func userCache() (string, error) {
	if chosen := os.Getenv("XDG_CACHE_HOME"); chosen != "" {
		return filepath.Join(chosen, "barnabas"), nil
	}
	usual, err := os.UserCacheDir()
	return filepath.Join(usual, "barnabas"), err
}

// temporaryCache checks its folder, since anybody can create that name first and could then choose the program.
func temporaryCache() (string, error) {
	folder := filepath.Join(os.TempDir(), fmt.Sprint("barnabas-cache-", os.Geteuid()))
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return "", err
	}
	found, err := os.Lstat(folder)
	if err == nil && (!found.IsDir() || !isOwn(found) || found.Mode()&0o077 != 0) {
		err = fmt.Errorf("%s is not this user's private folder", folder)
	}
	return folder, err
}

func caches() []func() (string, error) {
	if chosen := os.Getenv("BARNABAS_CACHE"); chosen != "" {
		return []func() (string, error){func() (string, error) { return chosen, nil }}
	}
	if runtime.GOOS == "windows" {
		return []func() (string, error){userCache}
	}
	return []func() (string, error){userCache, temporaryCache}
}

// cachedProgram unpacks a bundle into the user's cache, by the steps in docs/reference/platforms.md.
func cachedProgram(name, checksum string, fetch func() (string, error)) (string, error) {
	var failures []string
	var fetchErr error
	for _, cache := range caches() {
		root, err := cache()
		if err != nil {
			failures = append(failures, err.Error())
			continue
		}
		folder, _ := filepath.Abs(filepath.Join(root, "bundles", name+"-"+checksum[:16]))
		if !isComplete(folder) {
			var archive string
			if archive, fetchErr = fetch(); fetchErr != nil {
				continue // the next cache may have the bundle
			}
			if err := install(archive, checksum, name, folder); err != nil && !isComplete(folder) {
				failures = append(failures, fmt.Sprintf("%s: %v", folder, err))
				continue
			}
		}
		if runtime.GOOS == "windows" {
			return filepath.Join(folder, "bin", "barnabas.exe"), nil
		}
		return filepath.Join(folder, "bin", "barnabas"), nil
	}
	if fetchErr != nil {
		return "", fetchErr
	}
	const advice = "BARNABAS_CACHE chooses another folder, and BARNABAS_BIN another program"
	return "", fmt.Errorf("barnabas: cannot unpack the broker: %s; %s", strings.Join(failures, "; "), advice)
}

func canRun(file string) bool {
	_, err := exec.LookPath(file)
	return err == nil || runtime.GOOS == "windows"
}

func isComplete(folder string) bool {
	contents, _ := os.ReadFile(filepath.Join(folder, "CONTENTS"))
	lines, hasEnd := strings.CutSuffix(string(contents), "\nend\n")
	for _, line := range strings.Split(lines, "\n") {
		fields := strings.SplitN(line, " ", 3)
		if len(fields) < 3 {
			return false
		}
		file := filepath.Join(folder, fields[2])
		found, err := os.Stat(file)
		if err != nil || fmt.Sprint(found.Size()) != fields[1] || fields[0] == "x" && !canRun(file) {
			return false
		}
	}
	return hasEnd
}

func install(archive, checksum, name, folder string) error {
	parent, prefix, claim := filepath.Dir(folder), filepath.Base(folder)+".", folder+".claim"
	if err := os.MkdirAll(parent, 0o777); err != nil {
		return err
	}
	defer os.Remove(claim)
	for isWaiting := os.Mkdir(claim, 0o777) != nil; isWaiting; {
		time.Sleep(pollInterval)
		claimed, err := os.Stat(claim)
		isWaiting = err == nil && time.Since(claimed.ModTime()).Abs() < claimDuration && !isComplete(folder)
	}
	if isComplete(folder) {
		return nil
	}
	partial, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	probe := filepath.Join(partial, "probe")
	if err := os.WriteFile(probe, nil, 0o700); err != nil {
		return err
	}
	defer os.Remove(probe) // under Wine, RemoveAll can delete only an empty directory
	if !canRun(probe) {
		return errors.New("its file system cannot run programs (noexec)")
	}
	if err := unpack(archive, checksum, partial); err != nil {
		return err
	}
	if exists(folder) && !isComplete(folder) {
		_ = os.Rename(folder, filepath.Join(partial, "incomplete"))
	}
	if err := publish(filepath.Join(partial, name), folder); err != nil {
		return err
	}
	entries, _ := os.ReadDir(parent)
	for _, left := range entries {
		if strings.HasPrefix(left.Name(), prefix) {
			_ = os.RemoveAll(filepath.Join(parent, left.Name()))
		}
	}
	return nil
}

// publish renames a directory. Windows refuses that while a virus scanner has one of its files open.
func publish(unpacked, folder string) error {
	for began := time.Now(); ; time.Sleep(pollInterval) {
		err := os.Rename(unpacked, folder)
		if err == nil || runtime.GOOS != "windows" || exists(folder) || time.Since(began) > scanDuration {
			return err
		}
	}
}

// unpack reads only what a release writes, which the checksum vouches for: files and directories.
func unpack(archive, checksum, target string) error {
	packed, err := os.ReadFile(archive)
	if err != nil {
		return err
	}
	if fmt.Sprintf("%x", sha256.Sum256(packed)) != checksum {
		return fmt.Errorf("%s has the wrong checksum; download it again", archive)
	}
	content, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	for entries := tar.NewReader(content); ; {
		entry, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = extract(entries, entry, filepath.Join(target, entry.Name))
		}
		if err != nil {
			return err
		}
	}
}

func extract(content io.Reader, entry *tar.Header, path string) error {
	if entry.Typeflag == tar.TypeDir {
		return os.Mkdir(path, 0o755)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, entry.FileInfo().Mode())
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
