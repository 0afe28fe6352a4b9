//go:build !linux

package main

import "errors"

func socketBytes(int, []int) (map[uint64]int64, error) {
	return nil, errors.New("only Linux tells the bytes that another process has received")
}
