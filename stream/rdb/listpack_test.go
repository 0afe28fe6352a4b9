package rdb

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"testing"
)

func TestBackLength(t *testing.T) {
	for n, want := range map[int][2]string{ // the long form, and the short one
		0: {"00", "00"}, 127: {"7f", "7f"}, 128: {"0180", "0180"},
		16382: {"7ffe", "7ffe"}, 16383: {"00ffff", "7fff"}, 16384: {"018080", "018080"},
		2097151: {"00ffffff", "7fffff"}, 2097152: {"01808080", "01808080"},
		268435455: {"00ffffffff", "7fffffff"}, 268435456: {"0180808080", "0180808080"},
	} {
		got := [2]string{hex.EncodeToString(appendBackLength(nil, n, false)), hex.EncodeToString(appendBackLength(nil, n, true))}
		if got != want {
			t.Errorf("%d is %v, want %v", n, got, want)
		}
	}
}

// Each type with a listpack is read in the short form, and an import sends it in a form that all feature levels take.
func TestShortBackLength(t *testing.T) {
	for _, size := range []int{16378, 2097146} {
		edge, budget := bytes.Repeat([]byte("x"), size), Budget{Left: 1 << 30}
		packed := func(head []byte, short bool, elements ...[]byte) []byte {
			w := beginListpack(nil)
			w.short = short
			for _, e := range elements {
				w.string(e)
			}
			return appendString(head, w.finish())
		}
		for name, value := range map[string]func(short bool) []byte{
			"hash": func(short bool) []byte { return packed([]byte{typeHashListpack}, short, edge, edge) },
			"set":  func(short bool) []byte { return packed([]byte{typeSetListpack}, short, edge) },
			"zset": func(short bool) []byte { return packed([]byte{typeZSetListpack}, short, edge, []byte("1")) },
			"list": func(short bool) []byte { return packed([]byte{typeListNodes, 1, nodePacked}, short, edge, []byte("b")) },
			"stream": func(short bool) []byte {
				id, w := ID{MS: 1}, beginListpack(nil)
				w.short = short
				b := w.appendChunk([]byte{typeStream2, 1}, &Chunk{ID: id, Entries: []Entry{{ID: id, Words: [][]byte{edge, edge}}}})
				return appendAfterChunks(b, typeStream2, &Stream{Length: 1, Last: id, Added: 1}, id)
			},
		} {
			long, short := seal(value(false), versionStream2), seal(value(true), versionStream2)
			if _, err := DecodeLongForm(short, budget); !errors.Is(err, ErrFormat) {
				t.Errorf("%s, %d: the long form alone gives %v", name, size, err)
			}
			read, err := ReadPayload(nil, short)
			if err != nil || read.Damage != nil {
				t.Fatalf("%s, %d: %v", name, size, err)
			}
			want, errLong := DecodeLongForm(long, budget)
			direct, errShort := Decode(short, budget)
			sent, errSent := DecodeLongForm(read.Payload(), budget)
			if err := errors.Join(errLong, errShort, errSent); err != nil {
				t.Fatalf("%s, %d: %v", name, size, err)
			}
			if !reflect.DeepEqual(contentOf(direct), contentOf(want)) || !reflect.DeepEqual(contentOf(sent), contentOf(want)) {
				t.Errorf("%s, %d: the value has changed", name, size)
			}
		}
	}
}

// contentOf returns the strings of a value that has one chunk at most.
func contentOf(v Value) [][]byte {
	words := slices.Concat(v.List, v.Set)
	for _, f := range v.Hash {
		words = append(words, f.Name, f.Value)
	}
	for _, m := range v.ZSet {
		words = append(words, m.Name)
	}
	if v.Stream != nil {
		words = append(words, v.Stream.Chunks[0].Entries[0].Words...)
	}
	return words
}
