package releases

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"millrace/node/datadir"
)

// The repository of each release takes further backups, and a prune keeps all that the remaining ones need.
func TestFurtherBackups(t *testing.T) {
	t.Parallel()
	n := startEmpty(t)
	id, err := datadir.ReadIdentity(n.Dir)
	fixtures, _ := filepath.Glob("testdata/level*/backup.tar.zst")
	if err != nil || len(fixtures) == 0 {
		t.Fatal(fixtures, err)
	}
	for _, fixture := range fixtures {
		repository, addr := unpack(t, fixture), "--addr="+n.Addr.Client
		old := giveToCluster(t, repository, id.ClusterID)
		millrace(t, 0, "", "backup", "create", repository, addr)
		millrace(t, 0, "", "backup", "create", repository, addr)
		millrace(t, 0, "", "backup", "prune", repository, "--keep-last=9", "--yes")
		verify, bucket := []string{"backup", "verify", repository, "--deep"}, filepath.Join(filepath.Dir(fixture), "bucket.tar.zst")
		if _, err := os.Stat(bucket); err == nil { // these releases have copied no cold entries
			millrace(t, 10, "--tier checks them", append(verify, "--at", old)...)
			flags := tierFlags(unpack(t, bucket))
			if bucket != level3Tier { // no other has an identity
				flags = flags[:1]
			}
			verify = append(verify, flags...)
		}
		millrace(t, 0, "Verified", append(verify, "--at", old)...)
		millrace(t, 0, "", "backup", "restore", repository, t.TempDir(), "--without-tier", "--at", old)
		millrace(t, 0, "", "backup", "prune", repository, "--keep-last=1", "--keep-daily=0", "--yes")
		millrace(t, 0, "Verified", verify...) // a fixture whose clock was ahead is the one that stays
	}
}

// giveToCluster changes the cluster in the manifests of a repository, because the one that wrote them is gone. It returns the ID of one.
func giveToCluster(t *testing.T, repository, cluster string) (id string) {
	t.Helper()
	manifests, _ := filepath.Glob(filepath.Join(repository, "backups", "*.json"))
	for _, path := range manifests {
		var file struct{ Content json.RawMessage }
		b, err := os.ReadFile(path)
		if err != nil || json.Unmarshal(b, &file) != nil {
			t.Fatal(path, err)
		}
		name := filepath.Base(path)
		content := regexp.MustCompile(`"cluster":"\w+"`).ReplaceAllString(string(file.Content), `"cluster":"`+cluster+`"`)
		if err := os.WriteFile(path, fmt.Appendf(nil, `{"sha256":"%x","content":%s}`, sha256.Sum256([]byte("backups/"+name+content)), content), 0o600); err != nil {
			t.Fatal(err)
		}
		id = name[:len(name)-len(".json")]
	}
	return id
}
