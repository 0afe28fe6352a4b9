package main

import (
	"slices"
	"strconv"
	"strings"
)

// elements is the range of the numbers of a key's elements: from oldest to next, next excluded. It turns the lines of a subject
// into commands. A row's lines may have these placeholders, here for the elements 100 to 109:
//
//	<old>  100    <mid>   105    <any>   one of them, the same in all lines of one step
//	<new>  110    <half>  5      <size>  10
//
// The lines that fill and drain a key stand for a range of elements, here 1 and 2:
//
//	RPOP k <count>       RPOP k 2
//	LREM k -1 j<n>       LREM k -1 j1, and LREM k -1 j2
//	ZADD k ... <n> j<n>  ZADD k 1 j1 2 j2
//
// In these lines, <size> is the size afterwards.
type elements struct {
	oldest, next int
	steps        int // so far; it chooses <any>
}

// firstElement is the number of the first element of a key. It is large, so that all numbers have eight digits.
const firstElement = 10_000_000

func newElements() elements { return elements{oldest: firstElement, next: firstElement} }

func (e *elements) size() int { return e.next - e.oldest }

// step returns the commands of one repetition of a row, and moves the range if they replace an element.
func (e *elements) step(lines []string) (commands [][]string) {
	const stride = 7919 // a prime, so that <any> visits all elements
	e.steps++
	size := e.size()
	values := strings.NewReplacer("<old>", strconv.Itoa(e.oldest), "<new>", strconv.Itoa(e.next),
		"<mid>", strconv.Itoa(e.oldest+size/2), "<any>", strconv.Itoa(e.oldest+e.steps*stride%size),
		"<half>", strconv.Itoa(size/2), "<size>", strconv.Itoa(size))
	for _, line := range lines {
		commands = append(commands, strings.Fields(values.Replace(line)))
	}
	if slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "<new>") }) {
		e.oldest, e.next = e.oldest+1, e.next+1
	}
	return commands
}

// fill returns the commands that add count elements.
func (e *elements) fill(lines []string, count int) [][]string {
	e.next += count
	return e.forRange(lines, e.next-count, count)
}

// drain returns the commands that remove the count oldest elements.
func (e *elements) drain(lines []string, count int) [][]string {
	e.oldest += count
	return e.forRange(lines, e.oldest-count, count)
}

func (e *elements) forRange(lines []string, first, count int) (commands [][]string) {
	numbered := func(text string) (all [][]string) {
		for n := first; n < first+count; n++ {
			all = append(all, strings.Fields(strings.ReplaceAll(text, "<n>", strconv.Itoa(n))))
		}
		return all
	}
	values := strings.NewReplacer("<count>", strconv.Itoa(count), "<size>", strconv.Itoa(e.size()))
	for _, line := range lines {
		line = values.Replace(line)
		start, repeated, isVariadic := strings.Cut(line, "...")
		switch {
		case isVariadic:
			commands = append(commands, append(strings.Fields(start), slices.Concat(numbered(repeated)...)...))
		case strings.Contains(line, "<n>"):
			commands = append(commands, numbered(line)...)
		default:
			commands = append(commands, strings.Fields(line))
		}
	}
	return commands
}
