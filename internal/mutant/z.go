//go:build mutant_z

package mutant

const active = 'z'
