//go:build mutant_q

package mutant

const active = 'q'
