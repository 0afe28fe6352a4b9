package router

import "millrace/internal/protocol/command"

// awaitPause holds the reader of c until its command may run, or until the client is
// killed. The reader leaves the rerouter's gate meanwhile, because the writer needs it to
// answer earlier commands that were redirected.
func (c *conn) awaitPause(cmd *command.Command, argv [][]byte) {
	for cmd.Name != "client|unpause" && !c.sock.SentinelOnly {
		d, ended := c.r.pausing.Holds(c.session.writes(cmd))
		if d == 0 {
			return
		}
		c.routes.gate.Unlock()
		alive := c.pipe.sleep(d, ended)
		c.routes.enter(argv)
		if !alive {
			return
		}
	}
}
