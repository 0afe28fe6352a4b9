package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// nonRoot is the user and the group of the process.
const nonRoot = 65532

// labelPrefix begins the names of the labels that the OCI image specification defines.
const labelPrefix = "org.opencontainers.image."

// runConfig returns how a container runs. The Dockerfile says the same.
//
// The defaults are arguments, not variables: the environment overrides a settings file, so that
// variables of the image would silently override the file of a user.
func runConfig() v1.Config {
	return v1.Config{
		Entrypoint:   []string{"/millrace"},
		Cmd:          []string{"server", "--data", "/data", "--client-addr", "0.0.0.0:6379", "--http-addr", "0.0.0.0:9646"},
		User:         "65532:65532", // numbers, so that Kubernetes can check runAsNonRoot
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"6379/tcp": {}, "7946/tcp": {}, "7946/udp": {}, "7947/tcp": {}, "9646/tcp": {}},
		Healthcheck: &v1.HealthConfig{
			Test:     []string{"CMD", "/millrace", "status", "--ready", "--addr", "http://127.0.0.1:9646"},
			Interval: 5 * time.Second, Timeout: 5 * time.Second, StartPeriod: 30 * time.Second, Retries: 6,
		},
		Labels: map[string]string{
			labelPrefix + "title":       "Millrace",
			labelPrefix + "description": "A sharded, replicated, durable stream server that speaks the Redis protocol",
			labelPrefix + "licenses":    "Apache-2.0",
		},
	}
}

// newImage returns the image for one processor.
func newImage(b binary, licenses []string, zones []member) (v1.Image, error) {
	layer, err := newLayer(b, licenses, zones)
	if err != nil {
		return nil, err
	}
	config := runConfig()
	config.Labels[labelPrefix+"version"] = b.version
	if b.commit != "" {
		config.Labels[labelPrefix+"revision"] = b.commit
		config.Labels[labelPrefix+"created"] = b.time.Format(time.RFC3339)
	}
	created := v1.Time{Time: b.time}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{OS: "linux", Architecture: b.arch, Created: created, Config: config, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "deploy/image"}})
}

// newLayer returns the only layer. The process owns nothing in it but the empty /data, so that
// a new volume that is mounted there belongs to the process too.
func newLayer(b binary, licenses []string, zones []member) (v1.Layer, error) {
	program, err := os.ReadFile(b.path)
	if err != nil {
		return nil, err
	}
	members := []member{
		{name: "data/", mode: 0o755, owner: nonRoot},
		{name: "licenses/", mode: 0o755},
		{name: "millrace", mode: 0o755, content: program},
	}
	for _, file := range licenses {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		members = append(members, member{name: "licenses/" + filepath.Base(file), mode: 0o644, content: text})
	}
	archive, err := pack(append(members, zones...), b.time)
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}
