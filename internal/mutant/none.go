//go:build !(mutant_a || mutant_b || mutant_c || mutant_d || mutant_e || mutant_f || mutant_g || mutant_h || mutant_i || mutant_j || mutant_k || mutant_l || mutant_m || mutant_n || mutant_o || mutant_p || mutant_q || mutant_r || mutant_s || mutant_t || mutant_u || mutant_v || mutant_w || mutant_x || mutant_y || mutant_z || mutant_1 || mutant_2 || mutant_3 || mutant_4 || mutant_5 || mutant_6 || mutant_7 || mutant_8 || mutant_9 || mutant_0)

package mutant

const active = 0
