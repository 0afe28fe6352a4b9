package main

import (
	"strings"
	"testing"
)

// All streams pass their cap, each by another number of entries.
func TestFillOrder(t *testing.T) {
	order := cappedStreams{maxLen: 6}.fillOrder([]string{"a", "b", "c"})
	if got, want := strings.Join(order, ""), "a"+"ab"+strings.Repeat("abc", 7); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
