package objstore

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxPrologBytes bounds what is read of a body in search of its first XML element.
const maxPrologBytes = 64 << 10

// errNotS3 is the error for a reply that something else than S3 has made. The request is repeated.
var errNotS3 = errors.New("the reply is not one of S3, so a proxy or another server has answered")

// s3Only is a transport that refuses the pages of a proxy which has lost its route. minio-go takes any 404 for a missing
// object, any XML or HTML for an empty list, and any 200 for a write or a deletion that was done. Callers delete data on such answers.
type s3Only struct{ http.RoundTripper }

func (t s3Only) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if err := checkOrigin(r, reply); err != nil {
		reply.Body.Close()
		return nil, fmt.Errorf("HTTP %d: %w", reply.StatusCode, err)
	}
	keepRules(r, reply)
	return reply, nil
}

// checkOrigin returns errNotS3 if S3 cannot have sent a reply. It leaves other failures than 404 to the client, which misreads none.
func checkOrigin(r *http.Request, reply *http.Response) error {
	isPage := strings.HasPrefix(reply.Header.Get("Content-Type"), "text/html")
	switch {
	case reply.StatusCode == http.StatusNotFound && r.Method != http.MethodHead:
		return checkRoot(reply, "Error")
	case reply.StatusCode != http.StatusOK:
		return nil
	case r.URL.Query().Has("list-type"):
		return checkRoot(reply, "List")
	case r.Method == http.MethodPut && reply.Header.Get("ETag") == "",
		r.Method == http.MethodDelete && isPage,
		r.Header.Get("Range") != "" && isPage:
		return errNotS3
	}
	return nil
}

// checkRoot returns errNotS3 unless the body is XML, and the name of its first element begins with prefix. The body can still be read whole.
func checkRoot(reply *http.Response, prefix string) error {
	var read bytes.Buffer
	body := reply.Body
	reply.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&read, body), body}
	for decoder := xml.NewDecoder(io.TeeReader(io.LimitReader(body, maxPrologBytes), &read)); ; {
		token, err := decoder.Token()
		root, isRoot := token.(xml.StartElement)
		_, malformed := errors.AsType[*xml.SyntaxError](err)
		switch {
		case isRoot && strings.HasPrefix(root.Name.Local, prefix):
			return nil
		case isRoot, malformed, errors.Is(err, io.EOF):
			return errNotS3
		case err != nil:
			return err
		}
	}
}
