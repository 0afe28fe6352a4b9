# Archives, packages, lists of modules and checksums of a release. `make release` and `make packages` run
# GoReleaser through tools/release.sh, which adds the image: see docs/how-to/release.md.
version: 2
project_name: millrace
dist: bin/dist

before:
  hooks:
    - tools/package-files.sh {{ .Version }} {{ .CommitTimestamp }}

# All files get the time of the commit, so that two builds of a tag give the same bytes.
builds:
  - main: ./cmd/millrace
    env: [CGO_ENABLED=0]
    goos: [linux]
    goarch: [amd64, arm64]
    flags: [-trimpath, -buildvcs=true]
    ldflags: ["-s -w -X millrace/internal/base/version.release={{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"

# tools/release.sh takes SNAPSHOT_OF from internal/base/version/VERSION.
snapshot:
  version_template: "{{ .Env.SNAPSHOT_OF }}-snapshot.g{{ .ShortCommit }}"

archives:
  - formats: [tar.gz]
    wrap_in_directory: true
    builds_info: {owner: root, group: root, mode: 0755, mtime: "{{ .CommitDate }}"}
    files:
      - {src: LICENSE, info: &plain {owner: root, group: root, mode: 0644, mtime: "{{ .CommitDate }}"}}
      - {src: README.md, info: *plain}
      - {src: CHANGELOG.md, info: *plain}
      - {src: bin/files/THIRD_PARTY_NOTICES, strip_parent: true, info: *plain}
      - {src: bin/files/completions/*, dst: completions, info: *plain}
      - {src: bin/files/man/*, dst: man, info: *plain}
      - {src: deploy/systemd/*, dst: systemd, info: *plain}

nfpms:
  - formats: [deb, rpm]
    file_name_template: "{{ .PackageName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    maintainer: The Millrace Authors <millrace@example.com>
    license: Apache-2.0
    section: database
    priority: optional
    description: |-
      durable stream server that speaks the Redis protocol
      Millrace keeps streams and consumer groups on disk, spreads them over shards,
      and replicates each shard with Raft. A reply means that the write is on the
      disks of a majority of the replicas.
    mtime: "{{ .CommitDate }}"
    umask: 0o022
    rpm: {buildhost: localhost}
    overrides:
      deb: {dependencies: [init-system-helpers (>= 1.56), systemd (>= 248) | systemd-sysusers]}
      rpm: {dependencies: [systemd >= 248]}
    scripts:
      postinstall: deploy/nfpm/postinst
      preremove: deploy/nfpm/prerm
      postremove: deploy/nfpm/postrm
    contents:
      - {dst: /etc/millrace, type: dir}
      - {src: deploy/systemd/millrace.yaml, dst: /etc/millrace/millrace.yaml, type: config|noreplace}
      - {src: deploy/systemd/millrace.service, dst: /usr/lib/systemd/system/millrace.service}
      - {src: deploy/systemd/millrace.sysusers, dst: /usr/lib/sysusers.d/millrace.conf}
      - {src: bin/files/man/*, dst: /usr/share/man/man1/}
      - {src: bin/files/completions/millrace.bash, dst: /usr/share/bash-completion/completions/millrace}
      - {src: bin/files/completions/millrace.fish, dst: /usr/share/fish/vendor_completions.d/millrace.fish}

      - {packager: deb, src: bin/files/completions/millrace.zsh, dst: /usr/share/zsh/vendor-completions/_millrace}
      - {packager: deb, src: deploy/nfpm/needrestart.conf, dst: /etc/needrestart/conf.d/millrace.conf, type: config}
      - {packager: deb, src: deploy/nfpm/lintian-overrides, dst: /usr/share/lintian/overrides/millrace}
      - {packager: deb, src: deploy/nfpm/copyright, dst: /usr/share/doc/millrace/copyright}
      - {packager: deb, src: bin/files/debian/*, dst: /usr/share/doc/millrace/}

      - {packager: rpm, src: bin/files/completions/millrace.zsh, dst: /usr/share/zsh/site-functions/_millrace}
      - {packager: rpm, dst: /usr/share/licenses/millrace, type: dir} # so that rpm removes it
      - {packager: rpm, dst: /usr/share/doc/millrace, type: dir}
      - {packager: rpm, src: LICENSE, dst: /usr/share/licenses/millrace/LICENSE, type: license}
      - {packager: rpm, src: bin/files/THIRD_PARTY_NOTICES, dst: /usr/share/licenses/millrace/THIRD_PARTY_NOTICES, type: license}
      - {packager: rpm, src: CHANGELOG.md, dst: /usr/share/doc/millrace/CHANGELOG.md, type: doc}

sboms:
  - artifacts: binary
    cmd: ../tools/cyclonedx-gomod # relative to dist; tools/release.sh installs it
    args: [bin, -json, -std, -noserial, -notimestamp, -version, "v{{ .Version }}", -output, $document, $artifact]
    documents: ["{{ .ProjectName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}.cdx.json"]

checksum:
  name_template: checksums.txt

# Nothing is uploaded, because the project has no place for its releases yet.
release:
  disable: true
