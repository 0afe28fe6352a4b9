//go:build mutant_6

package mutant

const active = '6'
