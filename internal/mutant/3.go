//go:build mutant_3

package mutant

const active = '3'
