package router

import "testing"

func TestAbsentCommands(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	c.want("sunion a b", "-ERR unknown command 'sunion', with args beginning with: 'a' 'b' (Millrace has no set algebra; read the sets with SSCAN or SMISMEMBER)")
	c.want("HTTL", "-ERR unknown command 'HTTL' (Millrace has no field expiry; use a key with EXPIRE for each field)")
	c.want("SUN a", "-ERR unknown command 'SUN', with args beginning with: 'a' ")
}
