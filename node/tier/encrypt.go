package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
	lru "github.com/hashicorp/golang-lru/v2"

	"millrace/internal/base/textfile"
	"millrace/internal/format/cold"
)

// An encrypted segment is a file of age, which its command line tool can decrypt too. A plain segment begins with the codec of a
// block and never with ageIntro, so that segments from before the identity file stay readable.
//
//	+--------------------+-------+--------------+--------------+---+------------------+
//	| header, ageIntro … | nonce | chunk 0      | chunk 1      | … | last chunk       |
//	|                    | 16 B  | 64 KiB + tag | 64 KiB + tag |   | ≤ 64 KiB + tag   |
//	+--------------------+-------+--------------+--------------+---+------------------+
const (
	ageIntro    = "age-encryption.org/"
	nonceBytes  = 16
	chunkBytes  = 64 << 10
	sealedBytes = chunkBytes + 16

	// headBytes holds the header for one recipient, which has under 2 KiB. A segment with a longer one counts as damaged.
	headBytes = 4 << 10
	// maxEnvelopes bounds the cached envelopes, of up to 68 KiB each. The least recently used one is dropped.
	maxEnvelopes = 128

	// nameBytes is the length of the end of a public key that names an identity. A whole key may have 2 KiB.
	nameBytes    = 8
	identityHint = "the file needs the line AGE-SECRET-KEY-… that age-keygen writes"
)

var (
	errNoIdentity    = errors.New("the object is encrypted, and there is no --tier-identity-file")
	errWrongIdentity = errors.New("no identity in --tier-identity-file decrypts the object")
)

// LacksIdentity reports whether a read has failed because no identity decrypts its segment, which may well be sound.
func LacksIdentity(err error) bool {
	return errors.Is(err, errNoIdentity) || errors.Is(err, errWrongIdentity)
}

// keys encrypts and decrypts segments.
type keys struct {
	recipient  age.Recipient
	identities []age.Identity
	names      []string                      // of the identities
	envelopes  *lru.Cache[string, *envelope] // by object
}

// readKeys reads a file of age-keygen. Unlike age, it allows blanks around an identity and a comment behind it.
func readKeys(path string) (*keys, error) {
	text, err := textfile.Read(path, textfile.MaxSecretBytes)
	if err != nil {
		return nil, err
	}
	k := &keys{}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if err := k.add(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if len(k.identities) == 0 {
		return nil, errors.New("it has no identity: " + identityHint)
	}
	k.envelopes, err = lru.New[string, *envelope](maxEnvelopes)
	return k, err
}

// add appends the identity in a line. Its error does not quote the line, which may be a secret.
func (k *keys) add(line string) error {
	switch {
	case strings.HasPrefix(strings.TrimPrefix(line, "Public key: "), "age1"):
		return errors.New("this is a public key, which cannot decrypt: " + identityHint)
	case !strings.HasPrefix(line, "AGE-SECRET-KEY-"):
		return errors.New("this is no identity: " + identityHint)
	}
	parsed, err := age.ParseIdentities(strings.NewReader(line))
	if err != nil {
		return errors.New("the identity is cut short or mistyped")
	}
	var recipient age.Recipient
	switch identity := parsed[0].(type) {
	case *age.X25519Identity:
		recipient = identity.Recipient()
	case *age.HybridIdentity:
		recipient = identity.Recipient()
	default:
		return errors.New("this kind of identity cannot encrypt")
	}
	if k.recipient == nil {
		k.recipient = recipient
	}
	public := fmt.Sprint(recipient)
	k.identities, k.names = append(k.identities, parsed[0]), append(k.names, public[len(public)-nameBytes:])
	return nil
}

// Identities names the identities by the ends of their public keys. The first one encrypts. The caller must not change the list.
func (b *Bucket) Identities() []string {
	if b.keys == nil {
		return nil
	}
	return b.keys.names
}

// encrypt writes the output of fill to w. A nil k leaves it plain.
func (k *keys) encrypt(w io.Writer, fill func(io.Writer) error) error {
	if k == nil {
		return fill(w)
	}
	sealed, err := age.Encrypt(w, k.recipient)
	if err != nil {
		return err
	}
	if err := fill(sealed); err != nil {
		return err
	}
	return sealed.Close()
}

// envelope has the parts of a segment that age needs for every range. It is empty for a plain segment.
type envelope struct {
	fileKey    age.Identity // spares each range the key exchange
	head, tail piece        // the header with the nonce, and the last chunk, which proves the size
	size       int64
}

func (e *envelope) encrypted() bool { return e.fileKey != nil }

func (e *envelope) open(body piece) (io.ReaderAt, error) {
	plain, _, err := age.DecryptReaderAt(pieces{e.head, e.tail, body}, e.size, e.fileKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", cold.ErrDamaged, err)
	}
	return plain, nil
}

// envelopeOf costs two requests for an encrypted segment that is not cached. It caches no damaged envelope, so that a
// segment can be read as soon as it is repaired.
func (b *Bucket) envelopeOf(ctx context.Context, object string) (*envelope, error) {
	if e, ok := b.keys.envelopes.Get(object); ok {
		return e, nil
	}
	head, size, err := b.getPiece(ctx, object, 0, headBytes)
	if err != nil {
		return nil, err
	}
	e := &envelope{}
	if !bytes.HasPrefix(head.content, []byte(ageIntro)) {
		if cold.BeginsBlock(head.content) {
			b.keys.envelopes.Add(object, e)
		}
		return e, nil
	}
	fileKey, payload, err := b.keys.unwrap(head.content)
	if err != nil {
		return nil, err
	}
	if size <= payload {
		return nil, fmt.Errorf("%w: the object ends after its header", cold.ErrDamaged)
	}
	e.fileKey, e.head, e.size = age.NewInjectedFileKeyIdentity(fileKey), piece{0, head.content[:payload]}, size
	if e.tail, _, err = b.getPiece(ctx, object, payload+(size-payload-1)/sealedBytes*sealedBytes, size); err != nil {
		return nil, err
	}
	if _, err := e.open(piece{}); err != nil {
		return nil, err
	}
	b.keys.envelopes.Add(object, e)
	return e, nil
}

// unwrap returns the key of a segment that begins with head, and the offset of its first chunk.
func (k *keys) unwrap(head []byte) (fileKey []byte, payload int64, err error) {
	header, err := age.ExtractHeader(bytes.NewReader(head))
	if err != nil || len(header)+nonceBytes > len(head) {
		return nil, 0, fmt.Errorf("%w: the header of the object cannot be read", cold.ErrDamaged)
	}
	fileKey, err = age.DecryptHeader(header, k.identities...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, 0, errWrongIdentity
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", cold.ErrDamaged, err)
	}
	return fileKey, int64(len(header) + nonceBytes), nil
}

// openEncrypted is openRange for an encrypted segment. It fetches all chunks of the range with one request.
func (b *Bucket) openEncrypted(ctx context.Context, object string, e *envelope, start, end int64) (io.ReaderAt, error) {
	payload := int64(len(e.head.content))
	body, _, err := b.getPiece(ctx, object, payload+start/chunkBytes*sealedBytes, payload+(end+chunkBytes-1)/chunkBytes*sealedBytes)
	if err != nil {
		return nil, err
	}
	return e.open(body)
}

// needsIdentity returns errNoIdentity if a segment is encrypted, and nil if it is not. Any other error leaves that open.
func (b *Bucket) needsIdentity(ctx context.Context, object string) error {
	head, _, err := b.getPiece(ctx, object, 0, int64(len(ageIntro)))
	if err == nil && string(head.content) == ageIntro {
		return errNoIdentity
	}
	return err
}
