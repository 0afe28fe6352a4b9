package backup

import (
	"bytes"
	"os"
	"sort"

	"millrace/transfer/backup/internal/paged"
)

// keptPageBytes is the size of the pages of a keptPart. They are small, because its reads are scattered.
const keptPageBytes = 32 << 10

// A keptPart is a part of a shard's state in a local file, from which single pages are read.
type keptPart struct {
	file    string
	borders []keptBorder // the start of each page, and the end of the last
}

type keptBorder struct {
	key    []byte
	offset int
}

// keepPart writes pieces with whole records to a file. end is above their keys.
func keepPart(file string, pieces [][]byte, end []byte) (*keptPart, error) {
	k, records := &keptPart{file: file}, bytes.Join(pieces, nil)
	for at, next := 0, 0; at < len(records); {
		key, size := recordAt(records[at:])
		if at >= next {
			k.borders, next = append(k.borders, keptBorder{bytes.Clone(key), at}), at+keptPageBytes
		}
		at += size
	}
	k.borders = append(k.borders, keptBorder{end, len(records)})
	return k, os.WriteFile(file, records, 0o600)
}

// read returns the page with key, or backward with the keys just below it. Outside of the part, that is the nearest page.
func (k *keptPart) read(key []byte, backward bool) ([]*paged.Page, error) {
	i := sort.Search(len(k.borders)-2, func(i int) bool {
		order := bytes.Compare(k.borders[i+1].key, key)
		return order > 0 || backward && order == 0
	})
	from, to := k.borders[i], k.borders[i+1]
	f, err := os.Open(k.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	records := make([]byte, to.offset-from.offset)
	if _, err := f.ReadAt(records, int64(from.offset)); err != nil {
		return nil, err
	}
	page, err := paged.NewPage(records)
	if err != nil {
		return nil, err
	}
	page.Lo, page.Hi = from.key, to.key
	return []*paged.Page{page}, nil
}
