package kube

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// patience limits each command and each wait.
const patience = 4 * time.Minute

// run gives a program its standard input, and returns its standard output. An error has the standard error too.
func run(input string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(argv, " "), err, out, &stderr)
	}
	return string(out), err
}

// retry calls try until it succeeds. After patience, it returns the last error.
func retry(try func() error) error {
	for deadline := time.Now().Add(patience); ; time.Sleep(3 * time.Second) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
