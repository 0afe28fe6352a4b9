//go:build !linux

package main

import "errors"

func deviceWritten(string) (int64, bool) { return 0, false }

func evict(string) error { return errors.New("only Linux drops files from the page cache") }
