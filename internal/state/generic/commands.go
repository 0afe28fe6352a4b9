package generic

import "millrace/internal/state/keyspace"

// Commands lists the commands of this package.
var Commands = []*keyspace.Command{
	&copyCmd, &del, &dump, &exists, &memory, &object, &rename, &renamenx, &restore, &scan, &touch, &typeCmd, &unlink,
	&expire, &expireat, &expiretime, &persist, &pexpire, &pexpireat, &pexpiretime, &pttl, &ttl,
	&publish, &spublish, &countedPublish, &countedSpublish,
	&DBSize, &expireCmd, &keysCmd, &keyspaceCmd, &modifiedCmd, &randomKey, &slotCount, &slotNames, &watched,
}
