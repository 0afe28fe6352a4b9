package tiering

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"millrace/test/cluster"
)

// The test has its own network, so that Ceph can have fixed addresses.
const (
	cephGateway = "127.0.0.1:7480"
	cephMonitor = "[v2:127.0.0.1:3300]"
	cephFSID    = "6d696c6c-7261-4365-8000-000000000001"
	cephOSDID   = "6d696c6c-7261-4365-8000-000000000002"
	cephTimeout = 5 * time.Minute // for one step of its start
)

// cephConfig is the smallest cluster: one monitor, one copy of each object in memory, and a gateway that speaks S3.
const cephConfig = `[global]
fsid = ` + cephFSID + `
mon_host = ` + cephMonitor + `
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
ms_bind_msgr1 = false
ms_mon_client_mode = crc
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
keyring = {dir}/keyring
run_dir = {dir}
crash_dir = {dir}
admin_socket =
log_file = {dir}/$name.log
mon_cluster_log_file = {dir}/cluster.log
plugin_dir = {lib}/ceph
erasure_code_dir = {lib}/ceph/erasure-code
osd_class_dir = {lib}/rados-classes
mon_data = {dir}/mon
mon_data_avail_crit = 1
osd_data = {dir}/osd
osd_objectstore = memstore
memstore_device_bytes = 2147483648
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_num = 4
osd_pool_default_pgp_num = 4
osd_pool_default_pg_autoscale_mode = off
rgw_data = {dir}
rgw_frontends = beast endpoint=` + cephGateway + `
rgw_thread_pool_size = 32
rgw_ldap_uri =
`

// cephServer is a running Ceph with one user of S3.
type cephServer struct {
	t    *testing.T
	root string   // the unpacked packages
	env  []string // of Ceph's programs
	s3   *minio.Client
}

// startCeph starts the Ceph that ceph.sh has unpacked into root. It ends with the test. Until then, the environment gives
// each process the credentials of a new user, and no other source of credentials or endpoints.
func startCeph(t *testing.T, root string) *cephServer {
	cluster.MustBeIsolated(t)
	classes, _ := filepath.Glob(filepath.Join(root, "usr/lib/*/rados-classes"))
	if len(classes) != 1 {
		t.Fatalf("%s has no Ceph", root)
	}
	dir, lib := t.TempDir(), filepath.Dir(classes[0])
	config, monmap := filepath.Join(dir, "ceph.conf"), filepath.Join(dir, "monmap")
	if err := os.WriteFile(config, []byte(strings.NewReplacer("{dir}", dir, "{lib}", lib).Replace(cephConfig)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "osd"), 0o700); err != nil {
		t.Fatal(err)
	}
	s := &cephServer{t: t, root: root, env: []string{
		"CEPH_CONF=" + config,
		"PATH=/usr/bin:/bin:" + root + "/usr/bin",
		"LD_LIBRARY_PATH=" + strings.Join([]string{lib, lib + "/ceph", root + "/usr/lib", root + "/lib/" + filepath.Base(lib)}, ":"),
		"PYTHONPATH=" + root + "/usr/lib/python3/dist-packages",
	}}
	key, secret := rand.Text(), rand.Text()
	s.run("monmaptool", "--create", "--fsid", cephFSID, "--addv", "a", cephMonitor, monmap)
	s.run("ceph-mon", "--id", "a", "--mkfs", "--monmap", monmap)
	s.serve("ceph-mon", "--id", "a")
	s.run("ceph", "osd", "new", cephOSDID)
	s.run("ceph-osd", "--id", "0", "--mkfs", "--osd-uuid", cephOSDID)
	s.serve("ceph-osd", "--id", "0")
	s.run("radosgw-admin", "user", "create", "--uid=test", "--display-name=test", "--access-key="+key, "--secret-key="+secret)
	s.serve("radosgw", "--name", "client.gateway")

	onlyCredentials(t, key, secret)
	var err error
	if s.s3, err = minio.New(cephGateway, &minio.Options{Creds: credentials.NewStaticV4(key, secret, ""), MaxRetries: 1}); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "Ceph's gateway answers", func() bool {
		_, err := s.s3.ListBuckets(t.Context())
		return err == nil
	})
	t.Log(s.run("radosgw", "--version"))
	return s
}

// onlyCredentials removes the settings of AWS and of proxies from the environment, and sets those of the gateway.
func onlyCredentials(t *testing.T, key, secret string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasSuffix(strings.ToUpper(name), "_PROXY") {
			t.Setenv(name, "") // so that it is restored after the test
			os.Unsetenv(name)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	t.Setenv("AWS_ENDPOINT_URL", "http://"+cephGateway)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
}

func (s *cephServer) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	argv := append([]string{filepath.Join(s.root, "usr/bin", program)}, args...)
	if program == "ceph" { // a script; Python is unpacked too if the machine has none
		argv = append([]string{"/usr/bin/env", "python3"}, argv...)
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = s.env
	return cmd
}

// run runs a program of Ceph to its end, and returns its output.
func (s *cephServer) run(program string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), cephTimeout)
	defer cancel()
	out, err := s.command(ctx, program, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", program, err, out)
	}
	return strings.TrimSpace(string(out))
}

// serve runs a daemon of Ceph until the test ends.
func (s *cephServer) serve(program string, args ...string) {
	s.t.Helper()
	var out bytes.Buffer
	cmd := s.command(s.t.Context(), program, append(args, "--foreground")...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if cmd.Wait(); s.t.Failed() {
			s.t.Logf("%s:\n%s", program, &out)
		}
	})
}

// cephBucket is a bucket in Ceph. The test looks into it with a client of its own, past the code of Millrace.
type cephBucket struct {
	t    *testing.T
	s3   *minio.Client
	name string
	url  string // for Millrace; it has a prefix
}

const cephPrefix = "prod/"

func (s *cephServer) newBucket(t *testing.T, name string) *cephBucket {
	t.Helper()
	if err := s.s3.MakeBucket(t.Context(), name, minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	return &cephBucket{t, s.s3, name, fmt.Sprintf("s3://%s/%s?endpoint=http://%s", name, cephPrefix, cephGateway)}
}

func (b *cephBucket) objects() (objects []minio.ObjectInfo) {
	b.t.Helper()
	for o := range b.s3.ListObjectsIter(b.t.Context(), b.name, minio.ListObjectsOptions{Recursive: true}) {
		if o.Err != nil {
			b.t.Fatal(o.Err)
		}
		objects = append(objects, o)
	}
	return objects
}

// segments returns all objects but markers and holds.
func (b *cephBucket) segments() []minio.ObjectInfo {
	return slices.DeleteFunc(b.objects(), func(o minio.ObjectInfo) bool {
		return strings.HasPrefix(o.Key, cephPrefix+"markers/") || strings.HasPrefix(o.Key, cephPrefix+"holds/")
	})
}

func (b *cephBucket) bytes() (sum int64) {
	for _, o := range b.objects() {
		sum += o.Size
	}
	return sum
}

func (b *cephBucket) remove(o minio.ObjectInfo) {
	b.t.Helper()
	if err := b.s3.RemoveObject(b.t.Context(), b.name, o.Key, minio.RemoveObjectOptions{}); err != nil {
		b.t.Fatal(err)
	}
}
