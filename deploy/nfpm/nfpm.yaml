# The .deb and the .rpm. tools/release.sh runs nfpm in the root of the repository, and sets the variables.
name: millrace
version: ${VERSION}
arch: ${ARCH}
maintainer: The Millrace Authors <millrace@example.com>
license: Apache-2.0
section: database
priority: optional
description: |-
  durable stream server that speaks the Redis protocol
  Millrace keeps streams and consumer groups on disk, spreads them over shards,
  and replicates each shard with Raft. A reply means that the write is on the
  disks of a majority of the replicas.
rpm: {buildhost: localhost}
overrides:
  deb: {depends: [init-system-helpers (>= 1.56), systemd (>= 248) | systemd-sysusers, tzdata], recommends: [tzdata-legacy]}
  rpm: {depends: [systemd >= 248, tzdata]}
scripts:
  postinstall: deploy/nfpm/postinst
  preremove: deploy/nfpm/prerm
  postremove: deploy/nfpm/postrm

# Files from the repository state their mode, because it would otherwise depend on the umask of the checkout.
contents:
  - {src: "bin/files/${ARCH}/millrace", dst: /usr/bin/millrace, expand: true}
  - {dst: /etc/millrace, type: dir}
  - {src: deploy/systemd/millrace.yaml, dst: /etc/millrace/millrace.yaml, type: config|noreplace, file_info: &plain {mode: 0644}}
  - {src: deploy/systemd/millrace.service, dst: /usr/lib/systemd/system/millrace.service, file_info: *plain}
  - {src: deploy/systemd/millrace.sysusers, dst: /usr/lib/sysusers.d/millrace.conf, file_info: *plain}
  - {dst: /usr/share/millrace, type: dir}
  - {src: deploy/prometheus/millrace.rules.yml, dst: /usr/share/millrace/millrace.rules.yml, file_info: *plain}
  - {src: deploy/prometheus/millrace.alerts.yml, dst: /usr/share/millrace/millrace.alerts.yml, file_info: *plain}
  - {src: bin/files/archive/man/*, dst: /usr/share/man/man1/}
  - {src: bin/files/archive/completions/millrace.bash, dst: /usr/share/bash-completion/completions/millrace}
  - {src: bin/files/archive/completions/millrace.fish, dst: /usr/share/fish/vendor_completions.d/millrace.fish}

  - {packager: deb, src: bin/files/archive/completions/millrace.zsh, dst: /usr/share/zsh/vendor-completions/_millrace}
  - {packager: deb, src: deploy/nfpm/needrestart.conf, dst: /etc/needrestart/conf.d/millrace.conf, type: config, file_info: *plain}
  - {packager: deb, src: deploy/nfpm/lintian-overrides, dst: /usr/share/lintian/overrides/millrace, file_info: *plain}
  - {packager: deb, src: deploy/nfpm/copyright, dst: /usr/share/doc/millrace/copyright, file_info: *plain}
  - {packager: deb, src: bin/files/debian/*, dst: /usr/share/doc/millrace/}

  - {packager: rpm, src: bin/files/archive/completions/millrace.zsh, dst: /usr/share/zsh/site-functions/_millrace}
  - {packager: rpm, dst: /usr/share/licenses/millrace, type: dir} # so that rpm removes it
  - {packager: rpm, dst: /usr/share/doc/millrace, type: dir}
  - {packager: rpm, src: bin/files/archive/LICENSE, dst: /usr/share/licenses/millrace/LICENSE, type: license}
  - {packager: rpm, src: bin/files/archive/THIRD_PARTY_NOTICES, dst: /usr/share/licenses/millrace/THIRD_PARTY_NOTICES, type: license}
  - {packager: rpm, src: bin/files/archive/CHANGELOG.md, dst: /usr/share/doc/millrace/CHANGELOG.md, type: doc}
