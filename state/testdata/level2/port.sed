# Turns level2_test.go into a test of package stream in release 438e5a5.
s/^package state_test/package stream_test/
s|"millrace/state"|"millrace/stream"|
\|"millrace/state/|d
\|"millrace/internal/keyspace"|d
s/ state\.New(/ stream.NewState(/
s/ state\./ stream./
s/keyspace\./stream./
s/statetest\.MemKV/memKV/
s/statetest\.NewMemKV/newMemKV/
s/kv\.Keys/kv.keys/
s/kv\.Values/kv.values/
s/kv\.Print/kv.print/
