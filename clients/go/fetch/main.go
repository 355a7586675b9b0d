// Fetch downloads and unpacks the broker, so that tests can then run offline. It prints the program's path.
//
//	go run barnabas.test/barnabastest/fetch
package main

import (
	"fmt"
	"os"

	"barnabas.test/barnabastest"
)

func main() {
	program, err := barnabastest.Fetch()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(program)
}
