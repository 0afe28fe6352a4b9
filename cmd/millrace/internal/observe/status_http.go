package observe

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/settings"
	"millrace/internal/base/address"
	"millrace/node"
)

// httpClient asks one node for its HTTP pages.
type httpClient struct {
	client *http.Client
	base   string // http://HOST:PORT or https://HOST:PORT
	// authorization is the header with this name; empty: none.
	authorization string
}

// newHTTPClient returns a client for an address: HOST:PORT, or the URL of a page, such as the
// one that millrace dev prints. https:// stands for --tls.
func newHTTPClient(addr string, secure *cli.ClientTLS) (*httpClient, error) {
	host, isHTTPS := strings.CutPrefix(addr, "https://")
	secure.On = secure.On || isHTTPS
	host, _ = strings.CutPrefix(host, "http://")
	host, _, _ = strings.Cut(host, "/")
	host, err := address.WithPort(host, settings.PortOf(node.DefaultConfig().HTTPAddr))
	if err != nil {
		return nil, cli.UsageError("--addr: %v", err)
	}
	conf, err := secure.Config()
	if err != nil {
		return nil, err
	}
	if conf == nil {
		return &httpClient{client: http.DefaultClient, base: "http://" + host}, nil
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = conf
	return &httpClient{client: &http.Client{Transport: t}, base: "https://" + host}, nil
}

func (c *httpClient) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cli.StatusTimeout)
	defer cancel()
	_, err := c.get(ctx, "/readyz")
	return err
}

func (c *httpClient) status(ctx context.Context) (admin.Status, error) {
	var st admin.Status
	ctx, cancel := context.WithTimeout(ctx, cli.StatusTimeout)
	defer cancel()
	b, err := c.get(ctx, "/status")
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(b, &st); err != nil {
		return st, fmt.Errorf("%s: %w", c.base, err)
	}
	return st, nil
}

// maxStatusBytes limits the size of a status page.
const maxStatusBytes = 16 << 20

func (c *httpClient) get(ctx context.Context, page string) ([]byte, error) {
	url := c.base + page
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	if c.authorization != "" {
		req.Header.Set("Authorization", c.authorization)
	}
	r, err := c.client.Do(req)
	if err != nil {
		if cli.CertificateAlert(err) != "" {
			return nil, fmt.Errorf("%w; the node demands a client certificate that it trusts: see --cert and --key", err)
		}
		return nil, cli.TlsHint(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(io.LimitReader(r.Body, maxStatusBytes))
	if err != nil {
		return nil, err
	}
	if r.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", url, r.Status, firstLine(b))
	}
	return b, nil
}

func firstLine(b []byte) string {
	for i, c := range b {
		if c == '\n' {
			return string(b[:i])
		}
	}
	return string(b)
}
