//go:build mutant_r

package mutant

const active = 'r'
