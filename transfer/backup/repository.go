package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"millrace/internal/objstore"
	"millrace/node/tier"
)

const (
	settingsFile                             = "repository.json"
	piecesDir, backupsDir, logsDir, locksDir = "pieces", "backups", "logs", "locks"
	layersDir, coldDir                       = "layers", "cold"

	// format is the newest one. A repository has wholePieces until its first backup with layers.
	format      = 2
	wholePieces = 1
	// maxPieceBytes is above any piece, also one that ends with a record of limit.CallBytes, and bounds the memory for a damaged one.
	maxPieceBytes = 64 << 20
	// encoders is the number of pieces that are compressed at once.
	encoders = 4
)

// ErrDamaged is wrapped by errors that name a file which is missing, or not as it was written.
var ErrDamaged = errors.New("the repository is damaged")

func damaged(file string, why any) error { return fmt.Errorf("%w: %s: %v", ErrDamaged, file, why) }

// Repository is a store with the backups of one cluster.
type Repository struct {
	// Identities decrypt. Only a restore, an export and a deep check need them.
	Identities []age.Identity
	// Progress hears of bytes of pieces. total is 0 if it is not known. It may be nil.
	Progress func(done, total int64)
	// Fatal must end the process. Visit calls it if the disk of its temporary directory fails or is full, because
	// the database cannot return that error. Without it, Visit panics then.
	Fatal func(error)
	// Temporary says that the repository is removed after use. Its backups are not reported to the nodes, and get no hold.
	Temporary bool
	// Tier is a bucket of tiered storage, or nil. A restore fills it. An export and a check need it only for the cold
	// entries that a backup lacks.
	Tier *tier.Bucket

	store      Store
	bucket     *bucket // the store, if it is one: it has storage classes, and deletes many files at once
	recipients []age.Recipient
	encoder    *zstd.Encoder
	decoder    *zstd.Decoder
}

type settings struct {
	Format     int      `json:"format"`
	Recipients []string `json:"recipients"`
}

func newRepository(store Store) *Repository {
	b, _ := store.(*bucket)
	return &Repository{store: store, bucket: b}
}

// Init makes a repository. With recipients, which are public keys of age, all data in it is encrypted.
func Init(ctx context.Context, store Store, recipients []string) (*Repository, error) {
	if _, err := store.Get(ctx, settingsFile); !errors.Is(err, fs.ErrNotExist) {
		return nil, cmp.Or(err, errors.New("there is a repository already"))
	}
	r := newRepository(store)
	if err := r.prepare(recipients); err != nil {
		return nil, err
	}
	return r, r.putJSON(ctx, settingsFile, settings{wholePieces, recipients})
}

// Open opens a repository.
func Open(ctx context.Context, store Store) (*Repository, error) {
	r := newRepository(store)
	var s settings
	switch err := r.getJSON(ctx, settingsFile, &s); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("there is no %s in %s: check the address, or make a repository with millrace backup init", settingsFile, r.address())
	case err != nil:
		return nil, err
	case s.Format < wholePieces || s.Format > format:
		return nil, fmt.Errorf("the repository has format %d, and this version reads up to %d", s.Format, format)
	}
	return r, r.prepare(s.Recipients)
}

// raiseFormat makes releases that know no layers refuse the repository.
func (r *Repository) raiseFormat(ctx context.Context) error {
	var s settings
	if err := r.getJSON(ctx, settingsFile, &s); err != nil || s.Format >= format {
		return err
	}
	s.Format = format
	return r.putJSON(ctx, settingsFile, s)
}

func (r *Repository) prepare(recipients []string) (err error) {
	r.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(encoders), zstd.WithWindowSize(1<<20)) // fails only for other options
	r.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxPieceBytes))
	if len(recipients) > 0 {
		r.recipients, err = age.ParseRecipients(strings.NewReader(strings.Join(recipients, "\n")))
	}
	return err
}

func (r *Repository) report(done, total int64) {
	if r.Progress != nil {
		r.Progress(done, total)
	}
}

func sumOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

// summed is a file of JSON. The sum covers its name too, so that it cannot stand in for another one.
type summed struct {
	Sum     string          `json:"sha256"`
	Content json.RawMessage `json:"content"`
}

func (r *Repository) putJSON(ctx context.Context, name string, v any) error {
	content, _ := json.Marshal(v) // cannot fail for the types of this package
	file, _ := json.Marshal(summed{sumOf(append([]byte(name), content...)), content})
	return r.store.Put(ctx, name, file)
}

func (r *Repository) getJSON(ctx context.Context, name string, v any) error {
	file, err := r.store.Get(ctx, name)
	if err != nil {
		return err
	}
	var s summed
	if json.Unmarshal(file, &s) != nil || s.Sum != sumOf(append([]byte(name), s.Content...)) {
		return damaged(name, "its checksum is wrong")
	}
	return json.Unmarshal(s.Content, v)
}

// Piece is a file with a part of a shard.
type Piece struct {
	File  string `json:"file"`            // ends with the SHA-256 of the content
	Bytes int64  `json:"bytes"`           // before compression
	Plain bool   `json:"plain,omitempty"` // it is never encrypted
	// Stored is the size of the file. It is 0 for a whole piece of the state, and in what release 1.2 or earlier has written.
	Stored int64 `json:"stored,omitempty"`
}

// checkSize returns an ErrDamaged if the file of p is not as large as it was written.
func (p Piece) checkSize(listed objstore.File) error {
	if p.Stored == 0 || p.Stored == listed.Bytes {
		return nil
	}
	return damaged(p.File, fmt.Sprintf("it has %d bytes instead of %d", listed.Bytes, p.Stored))
}

func pieceIn(dir, sum string, bytes int64) Piece {
	return Piece{File: fmt.Sprintf("%s/%.2s/%[2]s", dir, sum), Bytes: bytes}
}

func (r *Repository) putPiece(ctx context.Context, dir string, content []byte) (Piece, error) {
	p := pieceIn(dir, sumOf(content), int64(len(content)))
	file, err := r.encode(&p, content)
	if err != nil {
		return p, err
	}
	return p, r.store.Put(ctx, p.File, file)
}

func (r *Repository) encrypts(p Piece) bool { return r.recipients != nil && !p.Plain }

// hasTrailer reports whether the file of p ends with a sum if it is encrypted. A backup checks that sum, because it has no private key.
//
//	+---------------+---------------------------------------------------------------+
//	| a file of age | SHA-256 of the last 64 bytes of the name and that file, 32 B  |
//	+---------------+---------------------------------------------------------------+
//
// A manifest cannot have the sum, because a file that is stored again keeps its name but is encrypted to other bytes.
func hasTrailer(p Piece) bool {
	return strings.HasPrefix(p.File, layersDir+"/") || strings.HasPrefix(p.File, coldDir+"/")
}

func trailerOf(p Piece, sealed []byte) []byte {
	contentSum := p.File[max(len(p.File)-2*sha256.Size, 0):]
	h := sha256.New()
	h.Write([]byte(contentSum))
	h.Write(sealed)
	return h.Sum(nil)
}

// encode returns the file for the content of p, and sets p.Stored.
func (r *Repository) encode(p *Piece, content []byte) ([]byte, error) {
	file := r.encoder.EncodeAll(content, nil)
	if r.encrypts(*p) {
		sealed, err := age.EncryptReader(bytes.NewReader(file), r.recipients...)
		if err == nil {
			file, err = io.ReadAll(sealed)
		}
		if err != nil {
			return nil, err
		}
		if hasTrailer(*p) {
			file = append(file, trailerOf(*p, file)...)
		}
	}
	p.Stored = int64(len(file))
	return file, nil
}

// getFile returns the stored bytes of p. It checks and removes a trailer.
func (r *Repository) getFile(ctx context.Context, p Piece) ([]byte, error) {
	file, err := r.store.Get(ctx, p.File)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, damaged(p.File, "it is missing")
	case err != nil || ctx.Err() != nil:
		return nil, cmp.Or(err, ctx.Err())
	case !r.encrypts(p) || !hasTrailer(p):
		return file, nil
	}
	end := max(len(file)-sha256.Size, 0)
	if !bytes.Equal(file[end:], trailerOf(p, file[:end])) {
		return nil, damaged(p.File, "its checksum is wrong")
	}
	return file[:end], nil
}

func (r *Repository) getPiece(ctx context.Context, p Piece) ([]byte, error) {
	file, err := r.getFile(ctx, p)
	switch {
	case err != nil:
		return nil, err
	case p.Plain:
	case r.recipients != nil && r.Identities == nil:
		return nil, errors.New("the repository is encrypted: name the file with a private key in --identity")
	case r.recipients != nil:
		plain, err := age.Decrypt(bytes.NewReader(file), r.Identities...)
		if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok && !r.hasKey() {
			return nil, fmt.Errorf("no key in --identity opens %s", p.File)
		}
		if err == nil {
			file, err = io.ReadAll(plain)
		}
		if err != nil {
			return nil, damaged(p.File, err)
		}
	}
	content, err := r.decoder.DecodeAll(file, nil)
	if err != nil || !strings.HasSuffix(p.File, sumOf(content)) {
		return nil, damaged(p.File, "its checksum is wrong")
	}
	return content, nil
}

// Readable reports whether r is not encrypted, or has identities.
func (r *Repository) Readable() bool { return r.recipients == nil || r.Identities != nil }

// hasKey reports whether one of the identities belongs to a recipient. It tells a wrong key from a
// piece with a damaged header, for which age returns the same error.
func (r *Repository) hasKey() bool {
	sealed, err := age.EncryptReader(strings.NewReader(""), r.recipients...)
	if err == nil {
		_, err = age.Decrypt(sealed, r.Identities...)
	}
	return err == nil
}
