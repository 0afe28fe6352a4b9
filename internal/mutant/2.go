//go:build mutant_2

package mutant

const active = '2'
