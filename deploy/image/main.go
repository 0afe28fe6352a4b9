// Command image writes the container image of Millrace from binaries that were built before, one for
// each processor. It needs neither Docker nor a network.
//
//	image -zoneinfo zones -oci millrace.oci.tar amd64/millrace arm64/millrace    all platforms, for a registry
//	image -zoneinfo zones -docker millrace.tar -name millrace:dev millrace       one platform, for "docker load"
//
// The output depends on the content of the input files alone: not on the clock, the user or the
// paths. So the same binaries and zone files give the same digest, which the command prints.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// options are the command line.
type options struct {
	oci, docker string   // the file to write; exactly one is set
	name        string   // of the image; empty means millrace:VERSION
	version     string   // replaces the version that the go command wrote into the binaries
	licenses    []string // files for /licenses
	zoneinfo    string   // the directory that zoneinfo.sh has written
	binaries    []string
}

func main() {
	var o options
	flag.StringVar(&o.oci, "oci", "", "write an OCI archive with all platforms to this `file`")
	flag.StringVar(&o.docker, "docker", "", "write an archive for \"docker load\" with one platform to this `file`")
	flag.StringVar(&o.name, "name", "", "`name:tag` of the image (default: millrace:VERSION)")
	flag.StringVar(&o.version, "version", "", "`version` for the label and the tag (default: that of the binaries)")
	flag.StringVar(&o.zoneinfo, "zoneinfo", "", "`directory` with the zone files, as zoneinfo.sh writes it")
	flag.Func("license", "`file` to put into /licenses; may be repeated", func(file string) error {
		o.licenses = append(o.licenses, file)
		return nil
	})
	flag.Parse()
	o.binaries = flag.Args()
	digest, err := write(o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
	fmt.Fprintln(os.Stdout, digest)
}

// write writes the archive. It returns the digest of the index for an OCI archive, and the ID of the image for Docker.
func write(o options) (v1.Hash, error) {
	switch {
	case (o.oci == "") == (o.docker == ""):
		return v1.Hash{}, errors.New("give either -oci or -docker")
	case len(o.binaries) == 0:
		return v1.Hash{}, errors.New("name a binary for each platform")
	case o.docker != "" && len(o.binaries) > 1:
		return v1.Hash{}, errors.New("an archive for Docker holds one platform: name one binary")
	}
	binaries, err := readBinaries(o.binaries, o.version)
	if err != nil {
		return v1.Hash{}, err
	}
	tag, err := name.NewTag(cmp.Or(o.name, "millrace:"+binaries[0].tag()))
	if err != nil {
		return v1.Hash{}, err
	}
	zones, err := readZones(o.zoneinfo)
	if err != nil {
		return v1.Hash{}, err
	}
	var images []v1.Image
	for _, b := range binaries {
		image, err := newImage(b, o.licenses, zones)
		if err != nil {
			return v1.Hash{}, err
		}
		images = append(images, image)
	}
	if o.oci != "" {
		return writeOCI(o.oci, tag, images)
	}
	if err := tarball.WriteToFile(o.docker, tag, images[0]); err != nil {
		return v1.Hash{}, err
	}
	return images[0].ConfigName()
}

// readBinaries reads one binary for each processor, and sorts them by processor. All must be of the same commit.
func readBinaries(paths []string, version string) ([]binary, error) {
	var all []binary
	for _, path := range paths {
		b, err := readBinary(path)
		if err != nil {
			return nil, err
		}
		b.version = cmp.Or(version, b.version)
		for _, other := range all {
			if other.arch == b.arch {
				return nil, fmt.Errorf("%s and %s are both for %s", other.path, path, b.arch)
			}
			if other.commit != b.commit {
				return nil, fmt.Errorf("%s and %s were built from different commits", other.path, path)
			}
		}
		all = append(all, b)
	}
	slices.SortFunc(all, func(a, b binary) int { return cmp.Compare(a.arch, b.arch) })
	return all, nil
}
