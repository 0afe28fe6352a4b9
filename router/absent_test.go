package router

import (
	"testing"
)

func TestAbsentCommands(t *testing.T) { onFakeClock(t, testAbsentCommands) }

func testAbsentCommands(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	c.want("sintercard a b", "-ERR unknown command 'sintercard', with args beginning with: 'a' 'b' (Millrace lacks it; use SINTER or SINTERSTORE)")
	c.want("HEXPIRE", "-ERR unknown command 'HEXPIRE' (Millrace has no field expiry; use a key with EXPIRE for each field)")
	c.want("SUN a", "-ERR unknown command 'SUN', with args beginning with: 'a' ")
}
