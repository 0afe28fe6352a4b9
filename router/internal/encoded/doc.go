// Package encoded takes encoded replies apart and joins them, without decoding their values.
package encoded
