package router

import "testing"

func TestAbsentCommands(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	c.want("sunionstore a b", "-ERR unknown command 'sunionstore', with args beginning with: 'a' 'b' (Millrace lacks it; use SUNION, SINTER or SDIFF)")
	c.want("HTTL", "-ERR unknown command 'HTTL' (Millrace has no field expiry; use a key with EXPIRE for each field)")
	c.want("SUN a", "-ERR unknown command 'SUN', with args beginning with: 'a' ")
}
