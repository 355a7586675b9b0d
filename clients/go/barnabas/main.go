// Barnabas runs the command of this module's bundle, with its arguments and exit code.
//
//	go run barnabas.test/barnabastest/barnabas run --explore -- go test -count=1 ./...
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"barnabas.test/barnabastest"
)

func run() error {
	cmd, err := barnabastest.Command(os.Args[1:]...)
	if err != nil {
		return err
	}
	// `go install` gives this program the same name, and may put it on the PATH.
	own, _ := os.Executable()
	self, _ := os.Stat(own)
	if found, _ := os.Stat(cmd.Path); os.SameFile(self, found) {
		return errors.New("barnabas: this module has no bundle here; set BARNABAS_BIN to the path of Barnabas itself")
	}
	if runtime.GOOS != "windows" {
		return syscall.Exec(cmd.Path, cmd.Args, os.Environ())
	}
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // the console sends it to the command too
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

func main() {
	err := run()
	if failed := new(exec.ExitError); errors.As(err, &failed) {
		os.Exit(failed.ExitCode())
	} else if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
