//go:build mutant_9

package mutant

const active = '9'
