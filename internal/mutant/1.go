//go:build mutant_1

package mutant

const active = '1'
