# Notes for the reference pages. TestReference finds the keys in the code, and demands one note for each.

# First words of error replies.
errors:
  "ALREADYDONE": "EXEC: an XADD with a [condition](extensions.md#conditions-in-transactions) has a known IDMP token, so an earlier attempt has succeeded. The error names the ID of its entry."
  "BUSYGROUP": "XGROUP CREATE: the stream has this group already."
  "BUSYKEY": "The name is taken. RESTORE overwrites it with REPLACE."
  "CLUSTERDOWN": "Not done: the shard has no leader that answers, or the node is in no cluster yet, or has [founded one by mistake](../how-to/recovery.md#a-node-has-founded-a-cluster-by-mistake)."
  "CROSSSLOT": "The command needs all its keys in one slot. Give them the same `{tag}`, or use one of [the databases 1 to 15](databases.md). Neither helps with a partitioned stream."
  "DENIED": "The node has no password, and so serves only clients on its own machine."
  "ERR": "The command is unknown, has wrong arguments, or is beyond a [limit](limits.md)."
  "EXECABORT": "The transaction was discarded, because a command in it was refused or it needs too much work."
  "FENCED": "The XADD lacks the current [fence](extensions.md#fences) of the stream: another writer has taken over."
  "FULL": "The stream has reached its `FULL-BYTES`, or its limit of scheduled entries; or a shard keeps as many loaded scripts as it may."
  "INDOUBT": "The write may have been done, or may be done yet. After an XREADGROUP, read the consumer's pending entries."
  "INVALIDOBJ": "The string begins like a HyperLogLog, but its registers are corrupt."
  "MIRRORED": "A [mirror](../how-to/mirrors.md) writes this key, so clients may only read it."
  "MOVED": "Not done: the node stops, and names the leader of the slot. Only [cluster-aware clients and go-redis](../how-to/upgrade.md#what-clients-notice) get it."
  "NOAUTH": "The client has to log in first."
  "NOGROUP": "The stream or the group does not exist."
  "NOPERM": "The rules of the user forbid this command or this key, or the console is read-only."
  "NOPROTO": "HELLO: the protocol is neither 2 nor 3."
  "NOQUORUM": "The answer of SENTINEL CKQUORUM on a node that reaches no majority of the nodes."
  "NOSCRIPT": "EVALSHA: the shard does not [keep the script](scripts.md#kept-scripts). Send it with EVAL or SCRIPT LOAD."
  "NOSPACE": "Not done: the disks of the shard are [nearly full](../how-to/sizing.md#disk), or fuller than this user may fill them. DEL, FLUSHDB, the trims and XACK still work."
  "NOTBUSY": "There is no script to kill."
  "NOTPENDING": "XACKADD: an entry is not pending for this consumer, so nothing was added or acknowledged."
  "OVERBUDGET": "Not done: a script has spent [its budget](scripts.md#budget), and the whole call was undone."
  "OVERLOADED": "Not done: the node has too many waiting commands, a shard has too many unfinished transactions, or the user has reached one of [its limits](../how-to/users.md#limit-a-user)."
  "TIERLOST": "Not done: the bucket lacks a segment with cold entries, or it is damaged or cannot be decrypted. `millrace tier drop` [gives them up](../how-to/tiering.md#give-up-a-lost-segment)."
  "TRYAGAIN": "Not done, for a reason that passes, such as a slow shard or a node that stops. A large XGROUP DELCONSUMER [may be partly done](limits.md#commands-that-stop-early), and is safe to repeat."
  "UNBLOCKED": "Another client has ended this blocking call with CLIENT UNBLOCK."
  "UNDONE": "Not done: a command of a script has met [a refusal that Redis does not have](#refusals-that-redis-does-not-have), and the whole call was undone."
  "WRONGLAST": "XADD with IFLAST: the stream has another last ID. Read the new entries, and decide again."
  "WRONGPART": "Not done: the command needs the partitioned stream, the named partition is missing, or the entry's key belongs elsewhere."
  "WRONGPASS": "The user or the password is wrong, or the user is switched off."
  "WRONGTYPE": "The key holds a value of another type."

# Exit codes of the server.
server:
  "0": "stopped in order, after SIGTERM or Ctrl-C"
  "1": "another error, such as an address or a directory that is in use"
  "2": "a wrong setting; another start does not help"
  "3": "-"
  "4": "-"
  "5": "-"
  "10": "the disk is full"
  "11": "the disk has failed an operation"
  "12": "the data on the disk is corrupt; another start does not help"
  "13": "the node was removed from its cluster, needs another version, or runs on a copy of a directory; another start does not help"
  "14": "the system has refused a file descriptor or memory"
  "15": "an operation on the disk has hung for ten seconds; start the node again"

# Exit codes of the other subcommands.
tools:
  "0": "done"
  "1": "an error, such as a missing stream or a node that is down"
  "2": "wrong usage, or a question that needs `--yes`"
  "3": "refused, and not done: it would cost redundancy, or the cluster cannot do it now"
  "4": "a wrong password, or a user without the right"
  "5": "the outcome is unknown: look before you repeat"
  "10": "not healthy, above `--max`, not done in time, or a result that lacks shards, nodes or keys"
  "11": "as for the server, in a subcommand that works on a directory"
  "12": "copies differ, or a directory or a backup is damaged"
  "13": "as for the server, in a subcommand that works on a directory"
  "14": "as for the server, in a subcommand that works on a directory"
  "15": "-"

# Messages of the levels ERROR and WARN.
log:
  "the bucket of tiered storage cannot be used, so uploads and deletions wait": "The bucket is away or not mounted, or `--tier` names another one. See [tier-unreachable](problems.md#tier-unreachable)."
  "an upload to the bucket has failed, and will be repeated": "The entries stay on the disks. If it repeats, see [tier-uploads-failing](problems.md#tier-uploads-failing)."
  the restore could not release its hold: "The restore has failed or needs no cold entries, and its hold is still in the bucket. Drop it with `millrace tier release`."
  a lifecycle rule endangers the only copy of cold entries: "See [tier-lifecycle-rule](problems.md#tier-lifecycle-rule)."
  "another copy of this cluster has claimed the bucket, so this node deletes nothing there": "See [tier-claimed-by-other](problems.md#tier-claimed-by-other)."
  "this node has founded a cluster by mistake, and refuses writes": "[Decide which cluster it belongs to](../how-to/recovery.md#a-node-has-founded-a-cluster-by-mistake). With an `error`, a restart forgets the verdict."
  garbage stays in the bucket for now: "A deletion has failed, or a hold cannot be read, which stops all deletions. The leader tries again within a minute."
  a key of the source is inconsistent: "`millrace import` leaves the key out, or takes a stream by its entries, and goes on."
  the cluster has stream-policies, which apply to imported streams too: "They may delete imported entries. See [Import under a retention](../how-to/migration.md#import-under-a-retention)."
  entries are not in the partitions of their keys: "The partition field of these entries was probably edited in the file. They stay where they are, so an ordered group may deliver them beside other entries of their keys. To place them anew, add them to a new stream with XADD."
  the file has lost or gained lines since the export: "The end mark counts other lines than the file has. Unless you have edited or filtered the file, copy or export it again."
  the file has no keys: "The JSON lines that `millrace import` was given are empty. Check the `--match` of the export."
  a group was loaded without its DEAD-LETTER: "Set the option with XGROUP CFGSET, or repeat the import with `--replace`."
  "the file may be cut off: it ends with a stream that lacks its last entry": "An export of release 0.1 or 0.2 has no end mark. Compare the size of the file with the original. XSETID or a trim can leave such a stream too."
  the snapshot cannot be read to its end, so the import copies key by key, as with --scan: "The source has a type that is newer than the tool. Stop the writers of the source, because a scan cannot follow them."
  the cut-over has failed at its end, and the source stays paused: "With `import_ended=true`, point the clients to Millrace, and run the cut-over again, which deletes the import's positions. Otherwise run it again, or take the way back that the tool has printed. That is usually CLIENT UNPAUSE, which also ends the pauses of others."
  "the file of the cluster secret has a byte order mark or is UTF-16, and its bytes count as they are":
    "A node with the same text in a plain file has another secret. Give all nodes the same bytes, or [replace the secret](../how-to/tls.md#replace-the-cluster-secret)."
  "the setting stream-policies is ignored, because the cluster has other rules: millrace config set stream-policies changes them":
    "CONFIG SET or another node has set them. See [Keep the rules in a file](../how-to/retention.md#keep-the-rules-in-a-file)."
  "a command panicked":
    "The node goes on. This is a bug: keep the log for a report."
  "a read failed":
    "The client gets an error, and the disk is not the cause. This is a bug: keep the log for a report."
  "a read panicked":
    "The client gets an error, and the shard goes on. This is a bug: keep the log for a report."
  "a replica has other data than the leader":
    "See [A replica differs](../how-to/recovery.md#a-replica-differs)."
  "a snapshot was not installed":
    "A replica could not take its leader's copy. Look at the disk."
  "cannot accept a peer connection":
    "Look at the node's limit of open files."
  "cannot go on":
    "A shard has met a failure that ends the node, such as a read error. The [exit code](exit-codes.md) names its kind."
  "cannot start again":
    "The Raft instance of a shard could not be replaced, so the node ends."
  "panic":
    "Applying a record has panicked, so [the shard halts](../how-to/recovery.md#a-shard-has-halted) on this node. This is a bug: keep the log for a report."
  "peer connection closed":
    "Another node has sent bytes that this one cannot use, or belongs to another cluster. Compare versions and `--join`."
  "replicas on this node do not catch up: …":
    "The last room on the disk is kept for the next start. Make room."
  "snapshots are installed again and again, and no record follows":
    "The node replaces the Raft instance of the shard by itself. If the message returns, keep the logs for a report."
  "some users cannot log in: make them again with ACL SETUSER name reset …":
    "This version cannot read the rules of the users in `error`."
  "the audit log cannot be written, so the commands that belong in it are refused":
    "Make room for the file of `--audit-log`, or repair its disk."
  "the disk is nearly full: commands that need room are refused":
    "See [disk-full](problems.md#disk-full)."
  "the process ends: …":
    "A disk or the system has failed the node. `hint` and [the remedies](../how-to/recovery.md#a-node-has-exited-by-itself) say how to go on."
  "the recovery ends: …":
    "The disk has failed or is full during `millrace recover apply` or `millrace backup restore`. Repair it, and run the command again."
  "the shard has halted on this node; docs/how-to/recovery.md says how it goes on":
    "See [A shard has halted](../how-to/recovery.md#a-shard-has-halted)."
  "…, Pebble will retry":
    "Work in the background lacks room, files or memory. Give the node more."
  "a vacuum goes on without the archive, which has a gap until its next backup":
    "See [archive-behind](problems.md#archive-behind)."
  "a vacuum has failed":
    "Deleted data may be left on the disks. Mend the cause, and [repeat the vacuum](../how-to/erasure.md). One of `--vacuum-every` is repeated within ten minutes."
  "a backup failed, and is tried again":
    "From `millrace backup archive`. If it repeats, `error` names the node or the repository that fails."
  "a client asked this node to stop":
    "A client has sent SHUTDOWN, which `--enable-shutdown` allows."
  "a client could not be accepted":
    "Look at the node's limit of open files."
  "a leadership transfer failed":
    "The node could not hand a shard over. If it stops, the others elect a leader, which takes longer."
  "a mirror cannot copy, and tries again":
    "`millrace mirror list` shows [the problem](../how-to/mirrors.md#watch-it)."
  "a new certificate cannot be used, so the one before stays in use":
    "Mend the files before the time in `expires`."
  "a node named by --join cannot be joined":
    "Harmless while that node starts. Otherwise follow `remedy`."
  "another process runs under this node's ID":
    "One of the two runs on a copy of the other's directory. `millrace status` says which one the members refuse."
  "a process that is no member was refused":
    "It does no harm here. `millrace status` names it, and the remedy; see [Who is a member](../design/membership.md)."
  "a node still waits for answers from this one":
    "This node stops before it has answered all forwarded commands. Their clients may get `INDOUBT`."
  "a replica cannot be opened yet":
    "The disk still has data of another shard in these slots. The node tries again by itself."
  "a shard begins again, empty":
    "From `millrace recover apply`: no survivor had this shard, and the plan accepts the loss."
  "a TLS connection was refused":
    "`reason` says [why](../how-to/tls.md#find-out-why-a-connection-is-refused)."
  "cannot connect to peer":
    "Another node is down, or its `--peer-addr` cannot be reached. The node keeps trying."
  "cannot read the list of peers, starting with an empty one":
    "The node finds the others through `--join`, and writes the list again."
  "cannot write the list of peers":
    "After a restart, the node may need `--join` to find the others. Look at the disk."
  "client closed: it reads no replies, and the rest of its pipeline does not fit into memory":
    "Send the pipeline in parts, let the client read while it sends, or raise [`--memory`](../how-to/sizing.md#memory-of-clients)."
  "client closed: it does not read its replies":
    "The client has passed [the limit of its output](../how-to/sizing.md#memory-of-clients) that `limit` names. Let it read while it sends."
  "subscribers closed: they would miss messages":
    "They have to subscribe again. If the shard had a leader all the time, this node cannot keep up with the publishers, or cannot reach that leader."
  "a command was refused that Redis would run":
    "Look up [the refusal](errors.md#refusals-that-redis-does-not-have), and check that the application has noticed it."
  "client closed in place of an error reply":
    "The client is in [a numbered database](databases.md), or its user has [the rule `errors:close`](../how-to/pipelines.md#close-the-connection-in-place-of-an-error). Look up [the error](errors.md)."
  "client closed: it does not read what MONITOR sends":
    "The client is slower than the commands that it watches."
  "client closed: it holds the most memory, and the clients of this node hold more than they may":
    "Send less at once, or raise [`--memory`](../how-to/sizing.md#memory-of-clients)."
  "client closed: it sent an HTTP request, as a web page can make a browser do":
    "A browser or a health check has used the client port instead of the HTTP port, or somebody attacks the node."
  "clients with different URLs share a database: give --default-db a number that no application selects":
    "See [database-shared](problems.md#database-shared)."
  "close the transport":
    "This needs no action."
  "connections were closed before every command was answered":
    "The node stops, and some commands took too long. Their outcome is unknown to their clients."
  "DEBUG changed the offset of the clock":
    "A client has sent DEBUG CLOCK-OFFSET, which is for tests."
  "disk space is low":
    "See [disk-filling](problems.md#disk-filling)."
  "enable-debug is set: clients can disturb this node with DEBUG":
    "Remove the setting in production."
  "ending the raft instance":
    "The node replaces or ends the Raft instance of a shard, for the reason in `cause`. If it repeats, look at the disk and the network."
  "hello not answered":
    "A node that looks for a cluster got no answer, and tries again."
  "log-in over HTTP refused: wrong user or password":
    "Look for the address in `client` if this repeats."
  "log-in refused: wrong user or password":
    "Look for the address in `client` if this repeats. `ACL LOG` names the user."
  "no ballast file was made":
    "The node runs without its reserve for a full disk."
  "no ballast file was made: the disk has little room":
    "Make room."
  "the ballast file has no blocks, so that removing it frees no room":
    "The file system reserves no room for the file, as is common where it compresses or copies on write. Reserve room with its own tools, such as a reservation in ZFS, and set `--ballast 0`."
  "the disk is too full for a flush, so the ballast file is given up":
    "The node makes the file again once there is enough room. If `error` is set, the file is still there, and you have to make room."
  "the ballast file had no blocks, and was made again":
    "This needs no action."
  "gossip advertises a loopback address, at which nodes on other machines cannot reach this one":
    "Debian and Ubuntu resolve the name of a machine to 127.0.1.1. Set [`--advertise`](../how-to/cluster.md#run-behind-other-addresses) to an address in the network, or correct `/etc/hosts`."
  "a part of OTEL_RESOURCE_ATTRIBUTES is ignored":
    "The variable must be a list of `key=value`, separated by commas."
  "no other voter can take over a leadership":
    "No other replica of the shard is ready to lead. If this node stops, the shard may have no leader."
  "an outdated replica was dropped to make room for its copy":
    "The disk had [no room for both](../how-to/sizing.md#room-to-catch-up). Stop no other node until the replica has its copy."
  "held records were not deleted":
    "The log keeps records that no replica needs any more. If it repeats, look at the disk."
  "no snapshot was taken":
    "The log of the shard cannot be shortened yet. If it repeats, look at the disk."
  "peer connection refused":
    "The other side has another cluster secret, certificate or version, or is no node. `err` says which."
  "peer disconnected":
    "Another node has died, or the network to it has failed. The nodes connect again by themselves."
  "placement step failed":
    "A move of a replica or a leadership is tried again each second. Look at `millrace status`."
  "snapshot connection closed":
    "The copy of a shard from another node broke off. The leader sends it again."
  "snapshot from peer answered":
    "As a warning: the copy of a shard was not taken. The leader sends it again."
  "spans were dropped, because the collector at --otlp-endpoint did not take them":
    "Traces are missing, and commands are not affected. Look at the collector."
  "systemd did not get a message of this node":
    "systemd may take the node for one that has not started, or that hangs."
  "a segment of the archive failed, and is tried again":
    "From `millrace backup archive`: mend the cause in `error`. No moment is lost while the logs of the shards still have their records."
  "the repository lacks cold entries of the archive":
    "From `millrace backup archive`: mend the cause in `error`. Until the [cold entries](../how-to/backup.md#cold-entries) are copied, a restore of these moments needs the bucket."
  "the archive has a gap until the next backup":
    "From `millrace backup archive`: [some moments](../how-to/backup.md#any-moment) cannot be restored."
  "the cluster secrets in the file cannot be used, so those before stay in use":
    "Mend the file of `--cluster-secret-file` before the next restart."
  "the disk is slow":
    "See [sync-slow](problems.md#sync-slow)."
  "the first election waits for its time-out":
    "This needs no action."
  "the free space of the disk cannot be read":
    "The node cannot notice that its disk fills."
  "the cluster takes no writes, and the import waits for it":
    "From `millrace import --follow`: Millrace has been away for another minute. The spool grows meanwhile. Look at `millrace status`."
  "the database has got other keys in the cluster, so the import leaves it out":
    "From `millrace import --follow --all-databases`: another application has begun to use the database `into`. Move the keys of the source's `database` to another one before the cut-over."
  "the import leaves something out":
    "From `millrace import`: `kind` names a thing that Millrace cannot take, and `example` its key. Further ones of this kind are only counted."
  "the link to the source is broken, and is tried again":
    "From `millrace import`: Redis does not answer. The import goes on while Redis still has the missed commands."
  "the shard has halted on this node with writes that the others lack; keep its directory":
    "See [A replica conflicts with its leader](../how-to/recovery.md#a-replica-conflicts-with-its-leader)."
  "this node has lost the end of its log":
    "See [log-lost](problems.md#log-lost)."
  "a replica does not lead, because another node has a later state of its shard":
    "This node was rolled back, and waits for a leader. If the shard gets none, [recover it](../how-to/recovery.md#a-replica-conflicts-with-its-leader)."
  "acknowledged writes may be lost":
    "See [writes-maybe-lost](problems.md#writes-maybe-lost)."
  "a replica votes after a crash without waiting any longer for a voter":
    "A node has stayed away for ten seconds, or cannot win with its newer log. That is safe unless [a disk has forgotten writes](../explanation/failures.md#a-disk-forgets)."
  "the marks of this node and its peers were not saved":
    "`starts.json` cannot be written, mostly because the disk is full. The node tries again every five seconds."
  "the log conflicts with the snapshot":
    "The replica drops records that were never committed. This needs no action."
  "the segments of the old cluster are never deleted unless you adopt it":
    "From `millrace recover apply`, in a cluster with a bucket. Run `command` [once the lost nodes cannot come back](../how-to/recovery.md#cold-entries-after-a-recovery)."
  "the old cluster has a setting that an import does not copy: use millrace config set":
    "From `millrace import --from dir:`. Give the new cluster the parameter in `name` and `value`."
  "the password given with --requirepass is not valid any more: the cluster keeps another for the default user, set with CONFIG SET requirepass or ACL SETUSER":
    "Give the node [the current password](../how-to/users.md#demand-a-password), or [a new one](../how-to/users.md#replace-a-forgotten-password)."
  "the new password of the setting requirepass is valid on this node only, until all nodes have it":
    "[Give it to the other nodes](../how-to/users.md#demand-a-password). If the file is wrong, put the right one back and restart the node."
  "the setting requirepass has replaced the password of the default user":
    "All nodes were started with a new password, or this one [with a reset](../how-to/users.md#replace-a-forgotten-password). Give the password to the clients, and to the nodes that lack it."
  "raft: …": "A line of the Raft library, mostly about a node that does not answer. If it repeats, run `millrace status`."
  "the file reset-default-user is ignored":
    "Give the node a password, [create the file again](../how-to/users.md#replace-a-forgotten-password), and restart."
  "this machine is not fit for production: millrace doctor names the remedies":
    "A [check of the machine](../how-to/sizing.md#check-the-machine) has failed. The node runs nevertheless."
  "the password of --requirepass is short, and other machines may try to guess it: take a longer one, as ACL GENPASS makes them":
    "[Change the password](../how-to/users.md#demand-a-password)."
  "the setting replicas is ignored, because the cluster exists: millrace cluster set replicas changes it":
    "Remove the setting, or [change the number](../how-to/nodes.md#change-the-number-of-replicas)."
  "the setting shards is ignored, because the cluster exists":
    "Remove the setting, or [split a shard](../how-to/shards.md#split-a-shard)."
  "the upgrade is not finalized yet":
    "With `upgrade auto on`, the node tries again. `millrace cluster upgrade status` shows all versions."
  "the watchdog of systemd gets no signs of life":
    "Look at `WatchdogSec=` in the unit."
  "this node does not reach itself at the address that it advertises, so other nodes may not either":
    "Correct [`--advertise`](../how-to/cluster.md#run-behind-other-addresses), or open the firewall."
  "this node replaces the one that had its address":
    "It has started on an empty directory with `--auto-replace`, or its own directory is back after such a start."
  "this node cannot replace the one that had its address yet":
    "Start the other nodes, or bring the old directory back. If a majority is lost for good, see [recovery](../how-to/recovery.md)."
  "this node is unfit to lead":
    "See [node-unfit](problems.md#node-unfit)."
  "too many peer connections are in their handshake":
    "The node closes the oldest of them. Keep other programs away from the port of `--peer-addr`."
  "writes are held up":
    "If the log also has `Pebble will retry`, follow the advice for that message. Otherwise see [compaction-behind](problems.md#compaction-behind)."
