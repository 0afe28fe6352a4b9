package abuse

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"millrace/test/cluster"
)

var profiles = flag.String("abuse-profiles", "", "a directory for profiles of each node during each pattern: the processor, and the heap when the node had the most memory")

// profiled runs fn, which takes about d, and keeps profiles of the nodes meanwhile. A node that does
// not answer has none. key is the password of the default user, if there is one.
func profiled(c *cluster.Cluster, key, name string, d time.Duration, fn func()) {
	if *profiles == "" {
		fn()
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		base := url.URL{Scheme: "http", Host: n.Addr.HTTP, Path: "/debug/pprof/"}
		if key != "" {
			base.User = url.UserPassword("default", key)
		}
		file := filepath.Join(*profiles, fmt.Sprintf("%s-%d", name, n.Index+1))
		wg.Go(func() {
			fetch(context.Background(), fmt.Sprint(base.String(), "profile?seconds=", int(d.Seconds())), file+".cpu")
		})
		wg.Go(func() {
			for most := int64(0); ctx.Err() == nil; nap(ctx, 50*time.Millisecond) {
				if now := memoryOf(n, "VmRSS:"); now > most+4<<20 {
					most = now
					fetch(ctx, base.String()+"heap", file+".heap")
					fetch(ctx, base.String()+"goroutine", file+".goroutine")
				}
			}
		})
	}
	fn()
	cancel()
	wg.Wait()
}

// fetch saves a page to file, unless it fails.
func fetch(ctx context.Context, page, file string) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
	if err != nil {
		return
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return
	}
	defer res.Body.Close()
	if b, err := io.ReadAll(res.Body); err == nil {
		_ = os.WriteFile(file, b, 0o600) // it is only missing then
	}
}
