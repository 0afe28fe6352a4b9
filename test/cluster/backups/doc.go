// Package backups tests the copies that outlast a cluster: backups, archives and mirrors, also while nodes, disks and links fail.
package backups
