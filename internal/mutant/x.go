//go:build mutant_x

package mutant

const active = 'x'
