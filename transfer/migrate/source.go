package migrate

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/kv"
)

// Redis is the source of an import: a server, or any node of a Redis Cluster.
type Redis struct {
	Addr  string
	Dial  func(ctx context.Context, addr string) (net.Conn, error)
	Login []string // the command that logs in; nil: none is needed
	// Database is the number of the database whose keys are imported. The others are left out.
	Database uint64
	// Select makes connections select database 0 too, because those to Millrace may start in another one.
	Select bool
}

// connect returns a connection to a node that is logged in, and has selected the database.
func (r Redis) connect(ctx context.Context, addr string) (*admin.Conn, error) {
	nc, err := r.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("the source: %w", err)
	}
	c := admin.NewConn(ctx, nc, 0)
	if r.Login != nil {
		if _, err := c.Do(r.Login...); err != nil {
			c.Close()
			return nil, fmt.Errorf("the source: %w", err)
		}
	}
	if r.Database != 0 || r.Select {
		if _, err := c.Do("SELECT", fmt.Sprint(r.Database)); err != nil { // also in a Redis Cluster, which has only database 0
			c.Close()
			return nil, fmt.Errorf("database %d of the source: %w", r.Database, err)
		}
	}
	return c, nil
}

// seed is a Server for the node at Addr.
func (r Redis) seed(ctx context.Context) (*admin.Conn, error) { return r.connect(ctx, r.Addr) }

// in returns the same source with another database.
func (r Redis) in(database uint64) Redis {
	r.Database, r.Select = database, true
	return r
}

// master is a single server, or the node of a Redis Cluster that has some slots at the moment.
type master struct {
	*pool
	redis Redis
	slots slotRanges // nil for a single server
	nodes []string   // addresses of the cluster's nodes, any of which can name the master
}

// masters returns the masters of the source, after one try to reach it.
func (r Redis) masters(ctx context.Context) ([]*master, error) {
	c, err := r.connect(ctx, r.Addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	masters := []*master{{redis: r}}
	switch about, err := readInfo(c, "cluster"); {
	case admin.Refused(err, "ERR"): // a managed server may lack INFO
	case err != nil:
		return nil, fmt.Errorf("the source: %w", err)
	case about["cluster_enabled"] == "1":
		layout, err := readLayout(c, r.Addr)
		if err != nil {
			return nil, err
		}
		masters = nil
		for _, owner := range layout.owners {
			masters = append(masters, &master{redis: r, slots: owner.slots, nodes: layout.nodes})
		}
	}
	for _, m := range masters {
		m.pool = newPool(ctx, m.connect)
	}
	return masters, nil
}

// connect is a Server.
func (m *master) connect(ctx context.Context) (*admin.Conn, error) {
	addr, err := m.locate(ctx)
	if err != nil {
		return nil, err
	}
	return m.redis.connect(ctx, addr)
}

var errSlotsMoved = errors.New("the source has moved slots between its masters, which an import does not follow: delete the imported keys, and begin with a new spool")

// locate returns the present address of the master, which changes with a failover in a Redis Cluster.
func (m *master) locate(ctx context.Context) (addr string, err error) {
	if m.slots == nil {
		return m.redis.Addr, nil
	}
	for _, node := range m.nodes {
		var now layout
		if now, err = m.layoutAt(ctx, node); err != nil {
			continue
		}
		for _, owner := range now.owners {
			if slices.Equal(owner.slots, m.slots) {
				return owner.addr, nil
			}
		}
		err = errSlotsMoved // unless this node is out of date
	}
	return "", err
}

func (m *master) layoutAt(ctx context.Context, node string) (layout, error) {
	c, err := m.redis.connect(ctx, node)
	if err != nil {
		return layout{}, err
	}
	defer c.Close()
	return readLayout(c, node)
}

// spoolPrefix begins the names of the directories that the masters of a Redis Cluster have in a spool.
const spoolPrefix = "slots-"

// spoolIn returns the master's directory in a spool. Its name changes with the slots, but not with a failover.
func (m *master) spoolIn(dir string) string {
	if m.slots == nil {
		return dir
	}
	return filepath.Join(dir, fmt.Sprintf("%s%d-%08x", spoolPrefix, m.slots[0].first, crc32.ChecksumIEEE([]byte(m.slots.String()))))
}

// checkSlots returns errSlotsMoved if the spool in dir was made for other masters than those of the parts, and
// another error if it was made for other databases.
func checkSlots(dir string, parts []*Import) error {
	entries, _ := os.ReadDir(dir) // a new spool has none
	for _, e := range entries {
		owns := func(part *Import) bool { return part.source.spoolIn(dir) == filepath.Join(dir, e.Name()) }
		if strings.HasPrefix(e.Name(), spoolPrefix) && !slices.ContainsFunc(parts, owns) {
			return errSlotsMoved
		}
	}
	for _, part := range parts {
		// The caller reads the state again, and reports an error then.
		if st, err := readState(part.source.spoolIn(dir)); err == nil && st.Source != "" {
			if err := part.checkDatabases(st); err != nil {
				return err
			}
		}
	}
	return nil
}

// slotRanges are slots in ascending order. nil stands for all.
type slotRanges []slotRange

type slotRange struct{ first, last int64 }

func (s slotRanges) has(key string) bool {
	slot := int64(kv.Slot([]byte(key)))
	return s == nil || slices.ContainsFunc(s, func(r slotRange) bool { return r.first <= slot && slot <= r.last })
}

func (s slotRanges) String() string {
	texts := make([]string, len(s))
	for i, r := range s {
		texts[i] = fmt.Sprintf("%d-%d", r.first, r.last)
	}
	return strings.Join(texts, ",")
}

// layout describes a Redis Cluster.
type layout struct {
	owners []slotOwner
	nodes  []string // the addresses of masters and replicas
}

type slotOwner struct {
	addr  string
	slots slotRanges
}

// readLayout asks the node at addr for CLUSTER SLOTS. A row has the first and the last slot, the master, and its replicas.
func readLayout(c *admin.Conn, addr string) (l layout, err error) {
	rows, err := c.Do("CLUSTER", "SLOTS")
	if err != nil {
		return l, fmt.Errorf("CLUSTER SLOTS of the source: %w", err)
	}
	if len(rows.Elems) == 0 {
		return l, errors.New("the source is a node of a Redis Cluster without slots")
	}
	l.nodes = []string{addr}
	for _, row := range rows.Elems {
		var addrs []string
		for _, node := range row.Elems[2:] {
			host := string(node.Elems[0].Str)
			if host == "" { // the node does not know under which name it is reached
				host, _, _ = net.SplitHostPort(addr)
			}
			addrs = append(addrs, net.JoinHostPort(host, admin.Plain(node.Elems[1])))
		}
		l.add(slotRange{first: row.Elems[0].Int, last: row.Elems[1].Int}, addrs)
	}
	for _, owner := range l.owners {
		slices.SortFunc(owner.slots, func(a, b slotRange) int { return int(a.first - b.first) })
	}
	return l, nil
}

// add notes the nodes that have some slots. The first of addrs is their master.
func (l *layout) add(slots slotRange, addrs []string) {
	i := slices.IndexFunc(l.owners, func(o slotOwner) bool { return o.addr == addrs[0] })
	if i < 0 {
		i = len(l.owners)
		l.owners = append(l.owners, slotOwner{addr: addrs[0]})
		l.nodes = append(l.nodes, addrs...)
	}
	l.owners[i].slots = append(l.owners[i].slots, slots)
}

// info has the fields of a section of INFO.
type info map[string]string

func readInfo(c *admin.Conn, section string) (info, error) {
	v, err := c.Do("INFO", section)
	fields := make(info)
	for line := range strings.Lines(string(v.Str)) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
	}
	return fields, err
}

// number returns a field, or 0 if it is missing.
func (i info) number(name string) int64 {
	n, _ := strconv.ParseInt(i[name], 10, 64)
	return n
}
