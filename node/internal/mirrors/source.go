package mirrors

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/address"
	"millrace/internal/base/limit"
	"millrace/internal/base/textfile"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/mirror"
	"millrace/stream/protocol"
)

// sourceID returns the ID of the cluster at the first address that answers.
func (mr *Service) sourceID(ctx context.Context, addresses []string) (id string, err error) {
	for _, from := range addresses {
		ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
		var c *admin.Conn
		if c, err = mr.dialSource(ctx, from); err == nil {
			err = c.Operate(&id, "FEED", "ID")
		}
		cancel() // closes c
		if id != "" {
			break
		}
	}
	return id, err
}

// sourceTimeout bounds the connection to a source, and again the log-in.
const sourceTimeout = 3 * time.Second

// checkSource returns the addresses of a source as a mirror stores them. Each has its port.
func checkSource(from string) (string, error) {
	nodes, err := address.ParseNodes(from)
	if errors.Is(err, address.ErrPassword) {
		return "", fmt.Errorf("%w, which belongs in --mirror-password-file of the nodes", err)
	}
	if err != nil {
		return "", err
	}
	addresses := strings.Split(from, ",")
	for i, n := range nodes {
		if addresses[i] = strings.TrimSpace(addresses[i]); !strings.Contains(addresses[i], n.HostPort) {
			addresses[i] = n.String()
		}
	}
	return strings.Join(addresses, ","), nil
}

// isStored reports whether a mirror already has these addresses. An earlier release took a URL with
// any database, and a failback creates such a mirror again.
func (mr *Service) isStored(ctx context.Context, name, from string) bool {
	return slices.ContainsFunc(mr.stored(ctx, name), func(m protocol.Mirror) bool { return m.From == from })
}

// stored returns a mirror as each shard has it. A shard that does not answer has no say.
func (mr *Service) stored(ctx context.Context, name string) (found []protocol.Mirror) {
	replies, _ := mr.Shards.AskShards(ctx, call.Read, op.Mirrors())
	for _, v := range replies {
		var all []protocol.Mirror
		if json.Unmarshal(v.Str, &all) == nil {
			found = append(found, all...)
		}
	}
	return slices.DeleteFunc(found, func(m protocol.Mirror) bool { return m.Name != name })
}

// checkStoredSource fails if there is a mirror with a name, and its source does not answer at its addresses.
func (mr *Service) checkStoredSource(ctx context.Context, name string) error {
	stored := mr.stored(ctx, name)
	if len(stored) == 0 {
		return nil
	}
	m := stored[0]
	cluster, err := mr.sourceID(ctx, strings.Split(m.From, ","))
	if err == nil && cluster != m.Cluster {
		return fmt.Errorf("another cluster answers at %s", m.From)
	}
	return sourceHint(err)
}

// sourceHint adds the likely cause to an error of the first exchange with a source.
func sourceHint(err error) error {
	switch {
	case admin.Refused(err, "NOAUTH", "WRONGPASS"):
		return fmt.Errorf("%w Mirrors take the password from --mirror-password-file of each node", err)
	case admin.Refused(err, admin.NeedsTLS):
		return fmt.Errorf("%w: write rediss://HOST:PORT", err)
	case errors.Is(err, admin.ErrNoReply):
		return fmt.Errorf("%w; name its port for clients, and write rediss:// only for a port with TLS, to which a node shows its --tls-cert-file", err)
	}
	return err
}

func (mr *Service) dialSource(ctx context.Context, from string) (*admin.Conn, error) {
	source, err := address.Parse(from)
	if err != nil {
		return nil, err
	}
	nc, err := (&net.Dialer{Timeout: sourceTimeout}).DialContext(ctx, "tcp", source.HostPort)
	if err != nil {
		return nil, err
	}
	if source.TLS {
		host, _, _ := net.SplitHostPort(source.HostPort) // Parse has joined it
		nc = tls.Client(nc, mr.ClientTLS(host))
	}
	c := admin.NewConn(ctx, nc, max(mirror.MaxReplyBytes, 2*limit.CommandBytes)) // for the JSON of the largest entry
	defer time.AfterFunc(sourceTimeout, c.Close).Stop()
	if err = mr.logIn(c, cmp.Or(source.User, "default")); err == nil {
		err = mirror.CheckVersion(c)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// logIn sends the password for sources, if this node has one.
func (mr *Service) logIn(c *admin.Conn, user string) error {
	if mr.PasswordFile == "" {
		return nil
	}
	password, err := textfile.ReadSecret(mr.PasswordFile)
	if err != nil {
		return err
	}
	_, err = c.Do("AUTH", user, password.Text)
	return err
}
