// Package resources checks that real nodes stay within their memory, disk space and descriptors under large and fast loads.
package resources
