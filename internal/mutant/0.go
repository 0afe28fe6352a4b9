//go:build mutant_0

package mutant

const active = '0'
