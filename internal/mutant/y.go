//go:build mutant_y

package mutant

const active = 'y'
