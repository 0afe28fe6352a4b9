package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
)

// readZones returns the zone files in dir as members under /usr/share/zoneinfo, where Go looks for them.
func readZones(dir string) ([]member, error) {
	files := os.DirFS(dir)
	if _, err := fs.Stat(files, "tzdata.zi"); err != nil {
		return nil, fmt.Errorf("-zoneinfo must name a directory that zoneinfo.sh has written: %w", err)
	}
	members := []member{{name: "usr/", mode: 0o755}, {name: "usr/share/", mode: 0o755}}
	err := fs.WalkDir(files, ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := path.Join("usr/share/zoneinfo", file)
		if entry.IsDir() {
			members = append(members, member{name: name + "/", mode: 0o755})
			return nil
		}
		content, err := fs.ReadFile(files, file)
		members = append(members, member{name: name, mode: 0o644, content: content})
		return err
	})
	return members, err
}
