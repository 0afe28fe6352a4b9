package router

import "testing"

func TestLocalLimitsNeedABucket(t *testing.T) {
	const refusal = "-ERR tiered storage is not configured"
	for tiered, reply := range map[bool]string{false: refusal, true: "+OK"} {
		c := newRig(t, 2, func(c *Config) { c.Tiered = tiered }).dial()
		c.want("XADD s 1-0 f v", `"1-0"`)
		c.want("XCFGSET s TRIM-MAXLEN 5 local-maxbytes 1mb", reply)
		c.want("XCFGSET s LOCAL-MAXBYTES OFF LOCAL-MAXAGE default", "+OK")
		c.want("XCFGSET s COMPACT LOCAL-MAXAGE TRIM-MAXLEN 5", "+OK")
		for rule, want := range map[string]string{"p LOCAL-MAXAGE 1w": reply, "LOCAL-MAXAGE LOCAL-MAXAGE OFF": "+OK"} {
			c.raw(encodeCommand("CONFIG", "SET", "stream-policies", rule))
			if got := c.recv(); got != want {
				t.Errorf("%s: got %s, want %s", rule, got, want)
			}
		}
		if !tiered {
			c.want("MULTI", "+OK")
			c.want("XCFGSET s LOCAL-MAXAGE 1h", refusal)
			c.want("EXEC", "-EXECABORT Transaction discarded because of previous errors.")
		}
	}
}
