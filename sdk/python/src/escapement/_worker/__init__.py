"""The worker, which consists of two processes.

The application's process runs the jobs (`runner`, `job`, `capture`). A child process makes all requests (`sidecar`,
`channel`, `lease`, `output`, `upload`). A thread could not do that: C code that holds the GIL stops every thread of its
process. The sidecar also polls for work, so no lease waits for the GIL before its first heartbeat.

They exchange lines of JSON, `[kind, attempt, value]`, where `attempt` is a number that the sidecar assigns:

    to the sidecar:  configure, line, progress, file, finish, drain
    to the runner:   start, cancel, warning, refused

Invariants: the sidecar never waits for the runner to read, and does not outlive it.
"""
