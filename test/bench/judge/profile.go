package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// profile starts a CPU profile of each Millrace node of s for the next d, if options.profiles is set.
// The result waits until the files are written. A profile that fails does not fail the turn.
func (b *bench) profile(ctx context.Context, s *system, row string, d time.Duration) (wait func()) {
	var wg sync.WaitGroup
	if b.profiles == "" {
		return wg.Wait
	}
	for i, addr := range s.httpAddrs {
		wg.Go(func() {
			path := filepath.Join(b.profiles, fmt.Sprintf("%s-%s-%d.pprof", row, s.key, i+1))
			if err := saveProfile(ctx, addr, path, d); err != nil {
				b.say("write %s: %v", path, err)
			}
		})
	}
	return wg.Wait
}

func saveProfile(ctx context.Context, addr, path string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d+30*time.Second)
	defer cancel()
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", addr, max(1, int(d.Seconds())))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, body)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, body, 0o644)
}
