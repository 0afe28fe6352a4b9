//go:build mutant_7

package mutant

const active = '7'
