//go:build mutant_8

package mutant

const active = '8'
