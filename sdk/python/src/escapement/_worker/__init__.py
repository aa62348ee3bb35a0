"""The worker, which consists of at least two processes.

The application's process (`runner`) gives each job (`job`, `capture`) to a pool of `threads` or of `processes`
(`fork_server`, `child`). Another process makes all requests (`sidecar`, `channel`, `direct`, `lease`, `output`,
`upload`). A thread could not do that: C code that holds the GIL stops every thread of its process. The sidecar also
polls for work, so no lease waits for the GIL before its first heartbeat.

They exchange lines of JSON, `[kind, attempt, value]`, where `attempt` is a number that the sidecar assigns:

    to the sidecar:  configure, slots, line, progress, file, finish, died, drain
    to the runner:   start, cancel, warning, refused
    to a child:      start, cancel, interrupt
    from a child:    ready, retire, broken; and for the sidecar: line, progress, file, finish

Invariants: the sidecar never waits for the runner to read, and no process outlives the runner.
"""
