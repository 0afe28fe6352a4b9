package server

// monitorErr says why the server could not relax the monitor thread. That happens before there is a logger.
var monitorErr error

// RelaxMonitor makes the runtime's monitor thread wake up less often. The main function calls it before it
// starts anything else, and the server logs a failure later.
func RelaxMonitor() { monitorErr = relaxMonitor() }
