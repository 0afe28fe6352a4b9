version: "2"
linters:
  default: none
  enable:
    - errcheck
    - govet
    - ineffassign
    - staticcheck
    - unused
    - bodyclose
    - copyloopvar
    - durationcheck
    - errorlint
    - forbidigo
    - funlen
    - misspell
    - modernize
    - revive
    - unconvert
  settings:
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*os.Process).Signal
        - (*os.Process).Kill
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    # A longer function does more than one thing: split it along its steps.
    funlen:
      lines: 80
      statements: -1
      ignore-comments: true
    revive:
      rules:
        - name: argument-limit
          arguments: [6]
    misspell:
      ignore-rules: [infinit] # a number that must be refused
    forbidigo:
      forbid:
        - pattern: RestoreCommittedLogs
          msg: it loses configurations and hangs on long logs
        - pattern: \.VerifyLeader
          msg: it is no read barrier; use the shard's read index
        - pattern: \.LeadershipTransfer
          msg: it can block for ever; use Shard.Transfer
        - pattern: ^fmt\.Print
          msg: servers log, tools write to their command's output
    staticcheck:
      checks: ["all", "-ST1003", "-ST1016", "-QF*"]
  exclusions:
    rules:
      # Older nodes still read Raft's deprecated fields, so the codec sends them.
      - path: node/internal/peer/
        text: "SA1019"
      # Users have X25519 keys, and the backups and buckets that they protect must keep working.
      - text: "SA1019: filippo.io/age.(GenerateX25519Identity|ParseRecipients) "
        linters: [staticcheck]
      # Where Close is not checked, the file was only read, or an earlier error is returned.
      - linters: [errcheck]
        text: "\\.Close`"
      # A mutant: a wrong implementation that the tests have to catch.
      - path: shard/poll.go
        linters: [forbidigo]
        text: VerifyLeader
      # A vote request has a field of that name.
      - path: node/internal/peer/raftcodec.go
        linters: [forbidigo]
        text: LeadershipTransfer
      # This is the place that switches it off.
      - path: shard/raft_supervise.go
        linters: [forbidigo]
        text: RestoreCommittedLogs
      - path: examples/
        linters: [forbidigo]
      # A test may be long if it is a table of cases.
      - path: _test\.go
        linters: [errcheck, forbidigo, errorlint, funlen, revive]
formatters:
  enable: [gofmt]
