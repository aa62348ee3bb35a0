// Generated from the OpenAPI document by `sdk/typescript/generate BINARY`. Do not edit.
export interface paths {
    "/": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** The dashboard: the overview for a signed-in user, otherwise the sign-in page. */
        get: operations["get_sign_in_page"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/.well-known/jwks.json": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Returns the public key with which the cluster signs event log checkpoints and tokens for task targets. */
        get: operations["get_key_set"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent-tokens": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the join tokens that are still valid.
         * @description Requires `agents.manage` (granted by the role `admin`).
         */
        get: operations["list_join_tokens"];
        put?: never;
        /**
         * Creates a join token, which fixes the tenant and the labels of new agents. The token is returned only once.
         * @description Requires `agents.manage` (granted by the role `admin`).
         */
        post: operations["create_join_token"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent-tokens/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Revokes a join token. Agents that have joined with it stay.
         * @description Requires `agents.manage` (granted by the role `admin`).
         */
        delete: operations["revoke_join_token"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent/inputs/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the artifacts of earlier steps that an attempt takes as inputs. It requires the key of the agent that holds
         *     the attempt.
         */
        get: operations["list_agent_inputs"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent/inputs/{id}/{number}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Downloads an input of an attempt. It requires the key of the agent that holds the attempt. If the content does not
         *     match the digest in the log, the response is aborted before its last bytes.
         */
        get: operations["download_agent_input"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent/join": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Registers an agent. The join token in the body is the credential. Repeating the request changes nothing. */
        post: operations["join_agent"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent/samples": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Reports the load of an agent's host, and what its programs use. It requires an agent key. The body is internal. */
        post: operations["report_agent_sample"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agent/sync": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Sends an agent's heartbeat, output and results, and waits up to 20 seconds for attempts. It requires an agent
         *     key. Both bodies are in Escapement's internal encoding.
         */
        post: operations["sync_agent"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agents": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists agents, and the nodes that are hosts, by name.
         * @description Requires `agents.read` (granted by the role `viewer`).
         */
        get: operations["list_agents"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agents/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns an agent, or a node that is a host.
         * @description Requires `agents.read` (granted by the role `viewer`).
         */
        get: operations["get_agent"];
        put?: never;
        post?: never;
        /**
         * Revokes an agent's key. Its name is free again once it holds no attempt.
         * @description Requires `agents.manage` (granted by the role `admin`).
         */
        delete: operations["revoke_agent"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agents/{name}/drain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Drains an agent: it finishes its current attempts and takes no new ones.
         * @description Requires `agents.drain` (granted by the role `operator`).
         */
        post: operations["drain_agent"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agents/{name}/labels": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Replaces an agent's labels. They decide which tasks, and so which secrets, it receives.
         * @description Requires `agents.manage` (granted by the role `admin`).
         */
        put: operations["label_agent"];
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/agents/{name}/undrain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lets a drained agent take attempts again.
         * @description Requires `agents.drain` (granted by the role `operator`).
         */
        post: operations["undrain_agent"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/alerts": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists alert rules by name, each with its active alerts.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_alerts"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/alerts/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns an alert rule.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_alert"];
        /**
         * Creates or replaces an alert rule.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        put: operations["put_alert"];
        post?: never;
        /**
         * Deletes an alert rule.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        delete: operations["delete_alert"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/alerts/{name}/test": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Tests an alert rule against past data: the rule in the body, or the stored rule with this name. No
         *     notification is sent.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        post: operations["test_alert"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/api-keys": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists API keys by name, with the time of their last use.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["list_api_keys"];
        put?: never;
        /**
         * Creates an API key, to be sent as `Authorization: Bearer esc_…`. The key is returned only once.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["create_api_key"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/api-keys/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Revokes an API key. If it owns tasks, give them another owner first, or set `stop_tasks`.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        delete: operations["revoke_api_key"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/api-keys/{name}/rotate": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Gives an API key a new secret, which is returned only once. The key keeps its roles, grants and tasks, and is no longer
         *     suspended. Its previous secret stays valid for the overlap, unless the key was suspended.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["rotate_api_key"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/approvals": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the approvals that wait for a decision, oldest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_approvals"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/approvals/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns an approval that waits for a decision. After the decision, the `result` of its execution describes it.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_approval"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/base": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns one piece of the compaction snapshot: the state that the pruned events produced. A replay starts
         *     from it.
         * @description Request the pieces in order; an empty response marks the end. The first response is empty if no event was
         *     pruned.
         *
         *     Requires `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["read_audit_base"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/blocks": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns event blocks as stored, with the hash of each event, so that the client can verify every hash
         *     against the bytes it covers.
         * @description The response is a series of blocks. Each has the sequence number it is stored under (8 bytes, big endian),
         *     its length (4 bytes, big endian) and its bytes. Continue from the last sequence number plus one; an empty
         *     response marks the end.
         *
         *     Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["read_audit_blocks"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/chains": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the heads of the hash chains.
         * @description Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["list_audit_chains"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/checkpoint": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the heads of the hash chains, signed by the cluster. An auditor who stores this checkpoint
         *     elsewhere can later detect changes to earlier events.
         * @description Reads the events since this node's previous checkpoint, at a few hundred thousand per second. If events were pruned, the
         *     first checkpoint after a restart or after pruning reads every event.
         *
         *     Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["make_audit_checkpoint"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/events": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a tenant's events, oldest first.
         * @description Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["list_audit_events"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/fires": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Reconciles fires: returns the outcome of every occurrence in a time range, according to the definitions in
         *     effect at the time.
         * @description The result is computed from the event log. For a whole tenant, the log is read from `from` on, and the
         *     definitions of tasks unchanged since then come from the state, which `audit replay` verifies against the
         *     log. With `task`, all of that task's events are read. A range may hold up to 100,000 occurrences.
         *
         *     Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["audit_fires"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/inclusion": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns an event as stored, with its path to the Merkle root of a checkpoint.
         * @description If events were pruned, the first request after a restart or after pruning reads every event, like a checkpoint.
         *
         *     Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["read_audit_inclusion"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit/scheduling-state": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the tasks, calendars, limits and workers from which `escapement apply --backtest` starts. The form is that
         *     of the node's release, and may change with the next.
         * @description Requires `audit.read` (granted by the role `admin`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["read_scheduling_state"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/breakers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the circuit breakers of targets that have failed or were set manually.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_breakers"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/breakers/{key}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a target's circuit breaker. An unknown target is reported as closed.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_breaker"];
        /**
         * Opens or closes a circuit breaker manually. A manually opened breaker stays open until it is closed
         *     manually.
         * @description Requires `queues.manage` (granted by the role `operator`).
         */
        put: operations["put_breaker"];
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/bulk-operations": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the running and the latest ended bulk operations, newest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_bulk_operations"];
        put?: never;
        /**
         * Starts to retry or cancel all executions that match a filter. The cluster continues after the response.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["start_bulk_operation"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/bulk-operations/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the progress of a bulk operation.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_bulk_operation"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/bulk-operations/{id}/outcomes": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Names the executions that a bulk operation has acted on or refused, one batch at a time, from the latest.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_bulk_outcomes"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/bulk-operations/{id}/stop": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Stops a bulk operation, unless it has ended. What it has retried or cancelled stays so.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["stop_bulk_operation"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/calendars": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists calendars by name.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_calendars"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/calendars/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a calendar.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_calendar"];
        /**
         * Creates or replaces a calendar. Tasks that reference it are rescheduled immediately.
         * @description Requires `calendars.manage` (granted by the role `admin`).
         */
        put: operations["put_calendar"];
        post?: never;
        /**
         * Deletes a calendar that no task references.
         * @description Requires `calendars.manage` (granted by the role `admin`).
         */
        delete: operations["delete_calendar"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/changes": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists who changed tasks and settings, newest first, and at most 100 in a page.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_changes"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/changes/{change}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a change, with the values before and after it.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_change"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/changes/{change}/undo": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Returns tasks and settings to their values before a change, which needs the right to change each. Tasks are reverted
         *     atomically. The request can be repeated.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        post: operations["undo_change"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/backup": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Creates a backup: the replicated state at one log index, and all events that led to it.
         * @description The response is streamed at the client's pace. It is complete only if the stream ends normally;
         *     `escapement backup create` checks that and writes it to a file.
         *
         *     Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["create_backup"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/configuration/reload": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Reloads the configuration of the node that receives the request, and applies the settings that can change
         *     at runtime. An invalid file changes nothing.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["reload_configuration"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/leader": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Transfers leadership to another node.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["transfer_leadership"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/master-key/rotate": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Re-encrypts the secrets and notification channels of all tenants with the current master key. It is safe
         *     to repeat.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["rotate_master_key"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/memory": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the memory that tenants hold in the replicated state, and its limits.
         * @description Requires `tasks.read` (granted by the role `viewer`) or `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["get_memory"];
        /**
         * Sets the memory limits and whether they are enforced, replacing the previous settings.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        put: operations["put_memory"];
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Adds a node as a learner, which receives the log but does not vote. Promote it once it has caught up.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["add_node"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Removes a node permanently. Its ID is never reused. It first spends up to ten seconds on the node's handover.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        delete: operations["remove_node"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes/{id}/drain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Drains a node: it finishes its current work and accepts no more. The node stays drained across leader
         *     changes and restarts until it is undrained. Draining is idempotent, and a leader remains the leader.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["drain_node"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes/{id}/handover": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Copies the output and artifacts that only this node has to other nodes, in parts. Call it before the removal, until
         *     `next_cursor` is null.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["hand_over_node"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes/{id}/promote": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Promotes a learner to a voter.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["promote_node"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/nodes/{id}/undrain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lets a drained node accept work again.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["undrain_node"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/cluster/status": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the cluster's members and its leader.
         * @description Requires `tasks.read` (granted by the role `viewer`) or `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["get_cluster_status"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/confirmed-api-keys": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lets suspended API keys work again with the secrets that they have. Keys are suspended after a restore or an import, and
         *     when the user who created or rotated them is disabled. Invited users are suspended after a restore or an import too, and
         *     `users` lets their tokens work again.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["confirm_api_keys"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/dead-letters": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists permanently failed executions (`failed`, `timed_out` or `lost`) with their reasons, newest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_dead_letters"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/dead-letters/retry": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Retries the dead letters that match the filter, up to the limit, and returns which ones were retried.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["retry_dead_letters"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/disabled-users": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists disabled users by `sub`. Revoked API keys are included as `key:NAME`.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["list_disabled_users"];
        put?: never;
        /**
         * Disables a user by the `sub` of their tokens. Their tokens are rejected, and occurrences of the tasks they
         *     own are skipped. `GET /api/owners/{name}/tasks` lists those tasks. The API keys whose current secret they have got are
         *     suspended, and their earlier secrets of other keys end, except for `keep_keys`. The tasks of those keys go on.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["disable_user"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/disabled-users/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Re-enables a user, and the API keys that were suspended with them.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        delete: operations["enable_user"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/events": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Publishes an event, which triggers the tasks that listen for it. The event is in the log before the
         *     response is sent. If very many tasks listen, some are matched after that.
         * @description Requires `events.publish` (granted by the role `operator`).
         */
        post: operations["publish_event"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/events/stream": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Streams the tenant's events as server-sent events. The event name is the type, the data is the event, and
         *     the id is its `seq`, which can be sent as `Last-Event-ID` to resume. Admins receive all events; others
         *     receive task events.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["stream_events"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists executions, newest first, and by descending number within one scheduled time.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_executions"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/count": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Counts the retained executions that match a filter.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["count_matching_executions"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/status": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Counts executions.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["count_executions"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns an execution.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_execution"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        /**
         * Changes the priority of a queued execution.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        patch: operations["change_execution"];
        trace?: never;
    };
    "/api/executions/{id}/approve": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Grants an approval, so that its run continues. The caller also needs the step's `role` or, if it has none, the
         *     right to operate the task. Repeating one's own decision returns it again.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        post: operations["approve_execution"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/artifacts": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the artifacts of an execution's attempts. For a workflow's execution, lists those of its steps.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_artifacts"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/artifacts/content": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Downloads an artifact, from whichever node has it. The content is verified against the digest in the log
         *     while it is sent: if it does not match, the response is aborted before its last bytes.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["download_artifact"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/cancel": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Cancels an execution.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["cancel_execution"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/causes": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists why an execution or a run has failed, from the first failure. It follows calls.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_failure_causes"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/complete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Completes an attempt.
         * @description Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["complete_attempt"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/complete-with-files": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Completes an attempt, and keeps files as its artifacts.
         * @description Failed cases in its test reports fail the attempt, and are the `retry_items` of the next one unless the
         *     completion has `failed_items`. The request may have 64 MiB.
         *
         *     Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["complete_attempt_with_files"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/heartbeat": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Sends a heartbeat: extends the attempt's lease and returns whether the attempt should stop.
         * @description Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["extend_lease"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/logs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the output of an execution's attempts. With `follow`, the response is a stream of server-sent
         *     events: a `line` event per line, whose id can be sent as `Last-Event-ID` to resume, and an `end` event
         *     with the `status` when the execution ends.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_execution_logs"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/output": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Appends lines to an attempt's output. Repeated lines are ignored, and nothing is stored after a gap.
         * @description Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["append_output"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/override-calendar": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lets a waiting execution, and the tasks that it calls, run despite enforced calendars. It does not lift a hold.
         * @description Requires `calendars.manage` (granted by the role `admin`).
         */
        post: operations["override_calendar"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/progress": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Reports an attempt's progress.
         * @description Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["report_progress"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/reject": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Rejects an approval, which fails its run. The caller also needs the step's `role` or, if it has none, the right
         *     to operate the task. Repeating one's own decision returns it again.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        post: operations["reject_execution"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/retry": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Retries an execution that has ended.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["retry_execution"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/tests": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the test cases of an execution, merged across its attempts. For a workflow run, these are the cases
         *     of all steps and matrix items.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_execution_tests"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/tests/export": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the merged results of an execution or a workflow run as one `JUnit` XML report.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["export_execution_tests"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/tests/summary": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns what the counts of an execution's test cases do not show: quarantines, the result before a manual retry, missing
         *     cases, and the causes of the failures.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_test_summary"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/executions/{id}/why": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Explains where the time of an execution or a run went: what it waited for, and who held that.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["explain_delay"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/grants": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists grants by name.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["list_grants"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/grants/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Gives a user, an API key or a group a role on the tasks that have certain labels.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        put: operations["put_grant"];
        post?: never;
        /**
         * Revokes a grant. Runs that were started with it continue.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        delete: operations["revoke_grant"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/hooks": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists hooks by name.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_hooks"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/hooks/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a hook, without its secret.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_hook"];
        /**
         * Creates or replaces a hook: a URL at which another system publishes events with its webhooks. A replaced
         *     hook keeps its URL.
         * @description Requires `hooks.manage` (granted by the role `admin`).
         */
        put: operations["put_hook"];
        post?: never;
        /**
         * Deletes a hook. Its URL stops working.
         * @description Requires `hooks.manage` (granted by the role `admin`).
         */
        delete: operations["delete_hook"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/hooks/{name}/rotate": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Gives a hook a new URL, and revokes the old one.
         * @description Requires `hooks.manage` (granted by the role `admin`).
         */
        post: operations["rotate_hook_url"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/invitations": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Invites a user, and returns a link that signs them in once, within 7 days. Inviting a user again ends their earlier
         *     links and tokens.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["invite_user"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/invitations/accept": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Exchanges a link for a token, once. The secret in the body is the credential. A repetition with the same idempotency key
         *     gets a token too, so choose that key at random.
         */
        post: operations["accept_invitation"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/invitations/link": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Gives an invited user another link for themselves, which is valid for an hour. It leads to the same roles and expiry. */
        post: operations["create_sign_in_link"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/ledger": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the verdict of every occurrence that was due on a range of dates, as JSON, CSV or a self-contained page.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_ledger"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/ledger/health": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the tasks with a failed or missing occurrence that is open, and those that were late within the last day. `GET /api/problems` has all problems.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_ledger_health"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/legal-holds": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists legal holds by name.
         * @description Requires `audit.read` (granted by the role `admin`).
         */
        get: operations["list_legal_holds"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/legal-holds/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Places a legal hold on the history of the tenant or of one task. Retention prunes none of it while the
         *     hold exists.
         * @description Requires `legal-holds.manage` (granted by the role `admin`).
         */
        put: operations["place_legal_hold"];
        post?: never;
        /**
         * Releases a legal hold, so that retention applies again.
         * @description Requires `legal-holds.manage` (granted by the role `admin`).
         */
        delete: operations["release_legal_hold"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/limits": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists limits by kind and name.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_limits"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/limits/{kind}/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a limit, with its running and waiting executions.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_limit"];
        /**
         * Limits the concurrency or rate of executions for a label, a queue or the whole tenant.
         * @description Requires `limits.manage` (granted by the role `admin`).
         */
        put: operations["put_limit"];
        post?: never;
        /**
         * Deletes a limit.
         * @description Requires `limits.manage` (granted by the role `admin`).
         */
        delete: operations["delete_limit"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/login": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Starts a login with the identity provider's device flow (RFC 8628). */
        post: operations["start_login"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/login/poll": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Completes a login, once its user has confirmed the code. */
        post: operations["poll_login"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/login/renew": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Issues the next token of a login, with the roles that the identity provider grants now. */
        post: operations["renew_login"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/logout": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** Ends the caller's login, with all of its tokens. With a body, the identity provider's refresh token is revoked too. */
        post: operations["end_login"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/monitors": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists monitors, oldest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_monitors"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/monitors/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the state of a monitor.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_monitor"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists notifications by name, each with its open incidents and its destinations.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_notifications"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a notification.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_notification"];
        /**
         * Creates or replaces a notification. It applies to events from now on.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        put: operations["put_notification"];
        post?: never;
        /**
         * Deletes a notification.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        delete: operations["delete_notification"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/incidents/{number}/acknowledge": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Acknowledges an incident of any kind. Its reminders and escalations stop until the given time, or until it
         *     is resolved.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["acknowledge_incident"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/problems/{id}/acknowledge": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Acknowledges a failing task. No more messages are sent about it until the given time, or until it
         *     recovers.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["acknowledge_problem"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/replay": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Resends the messages after an event, each with its original id.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["replay_notification"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/test": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Sends a test message to every destination, including the escalation steps.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["test_notification"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/undelivered": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the messages that a destination refused or did not accept within a day, oldest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_undelivered_messages"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/undelivered/discard": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Removes all undelivered messages.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["discard_undelivered_messages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/undelivered/resend": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Queues all undelivered messages again, each with its original id. An outdated message is followed by the
         *     current state of its subjects.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["resend_undelivered_messages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/undelivered/{number}/discard": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Removes one undelivered message.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["discard_undelivered_message"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/notifications/{name}/undelivered/{number}/resend": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Queues one undelivered message again, with its original id.
         * @description Requires `notifications.manage` (granted by the role `admin`).
         */
        post: operations["resend_undelivered_message"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/owners/{name}/tasks": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the tasks of an owner. These are the tasks that stop when the owner is disabled.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_owned_tasks"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/ping-key": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the tenant's ping key, for slug URLs.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["get_ping_key"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/ping-key/rotate": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Gives the tenant a new ping key, and revokes all of its earlier ones.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["rotate_ping_key"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/pools": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists pools by name.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_pools"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/pools/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a pool, with its holders and waiting executions.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_pool"];
        /**
         * Creates a pool or changes its capacity or its members. Shares that are already held are not revoked.
         * @description Requires `limits.manage` (granted by the role `admin`).
         */
        put: operations["put_pool"];
        post?: never;
        /**
         * Deletes a pool that no task references.
         * @description Requires `limits.manage` (granted by the role `admin`).
         */
        delete: operations["delete_pool"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/problems": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists what needs a person: the open problems that the caller may see, each with its cause and its remedies.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_problems"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/queues": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the queues that have waiting or running executions, or are paused.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_queues"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/queues/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a queue. An unknown queue is reported as empty.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_queue"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/queues/{name}/pause": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Pauses a queue: no new leases are granted, and workers finish what they hold.
         * @description Requires `queues.manage` (granted by the role `operator`).
         */
        post: operations["pause_queue"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/queues/{name}/resume": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Resumes a paused queue.
         * @description Requires `queues.manage` (granted by the role `operator`).
         */
        post: operations["resume_queue"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/quotas": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists quotas and their usage: all tenants for a cluster-admin, otherwise the caller's own.
         * @description Requires `tasks.read` (granted by the role `viewer`) or `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["list_quotas"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/quotas/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Sets a tenant's quota, replacing the previous one.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        put: operations["put_quota"];
        post?: never;
        /**
         * Deletes a tenant's quota.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        delete: operations["delete_quota"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/report": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Generates a report on the tenant's executions over a period: a standalone, printable HTML page, plain
         *     text, or CSV.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_report"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/revoked-tokens": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists revoked tokens by `jti`. Expired ones are eventually removed.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["list_revoked_tokens"];
        put?: never;
        /**
         * Revokes a JSON Web Token of the caller's tenant by its `jti`.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        post: operations["revoke_token"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/runs/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a run of a workflow or chain with its steps.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_run"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/runs/{id}/cancel": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Cancels a run: its unfinished executions are cancelled and no further step starts, except a workflow's
         *     `always` steps.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["cancel_run"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/runs/{id}/retry": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Retries a run from its failed steps. The first failed step on each path gets another attempt, later steps
         *     are re-evaluated, and successful steps are kept. With `from`, a workflow repeats that step and those that
         *     follow it, even if the run succeeded.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["retry_run"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/runs/{id}/skip": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lets a run of a workflow go on without a step. In an open run, the step must wait, poll or retry. In a run that
         *     has ended, it must have failed, and the rest of the run is retried. Later steps treat it as a success without a result.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["skip_step"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/runs/{id}/steps/{step}/items": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the started items of a step's matrix, in the order of the matrix.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_matrix_items"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists tasks in the order of their creation.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_tasks"];
        put?: never;
        /**
         * Creates a task.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        post: operations["create_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/apply": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Atomically creates or replaces tasks by name and deletes others. Unchanged tasks are left alone. Replacing
         *     or deleting a task requires the permission to change it.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        post: operations["apply_tasks"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/bulk": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Creates up to 10,000 tasks: independently, or all or none with `atomic=true`.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        post: operations["create_tasks"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a task by name.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_task_by_name"];
        /**
         * Creates or replaces a task by name. The request is idempotent, and an unchanged task is left alone. `name`
         *     may be omitted from the body.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        put: operations["put_task_by_name"];
        post?: never;
        /**
         * Deletes a task by name and cancels its unfinished executions.
         * @description Requires `tasks.change` (granted by the role `admin`); for the caller's own tasks, `tasks.change-own` (granted by the role `editor`).
         */
        delete: operations["delete_task_by_name"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/files": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Stores a file for a parameter of `type: file`, by the task's name.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["upload_file_by_name"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/plan": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Returns what a `PUT` with the same body would do, with all defaults filled in. Changes nothing. The task is not
         *     compared with the tasks and settings that it uses, which the same deployment may change; a dry run of `apply_tasks` does that.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        post: operations["plan_task_by_name"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/run": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Runs a task by name. Its overlap policy applies.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["run_task_by_name"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/runs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Starts up to 1,000 jobs of a task with `overlap: allow` by its name: all or none.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["run_task_many_by_name"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/timers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's pending timers in the order in which they fire.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_timers_by_name"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/timers/bulk": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Sets up to 10,000 timers. None is set if one is invalid.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["set_timers_by_name"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/by-name/{name}/timers/{key}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a pending timer.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_timer_by_name"];
        /**
         * Sets a timer, or replaces the pending one with the same key.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        put: operations["set_timer_by_name"];
        post?: never;
        /**
         * Cancels a pending timer.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        delete: operations["cancel_timer_by_name"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/plan": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Plans several tasks, each as `plan_task_by_name` does, and returns what would change in each. Changes nothing.
         * @description Requires `tasks.create` (granted by the role `editor`).
         */
        post: operations["plan_tasks"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/upcoming": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the next fires across all tasks, in order.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_upcoming_fires"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a task.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_task"];
        /**
         * Replaces a task's definition. `state` pauses or resumes the task; if it is omitted, the state is
         *     unchanged. It does not resume a task that is held.
         * @description Requires `tasks.change` (granted by the role `admin`); for the caller's own tasks, `tasks.change-own` (granted by the role `editor`).
         */
        put: operations["update_task"];
        post?: never;
        /**
         * Deletes a task and cancels its unfinished executions.
         * @description Requires `tasks.change` (granted by the role `admin`); for the caller's own tasks, `tasks.change-own` (granted by the role `editor`).
         */
        delete: operations["delete_task"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/backfill": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Runs the occurrences of a past range that are not done, resolved or under way, with limited concurrency. Occurrences that a
         *     calendar blocks are omitted.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["backfill_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/backfills": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's unfinished backfills.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_backfills"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/backfills/{backfill}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Cancels a backfill: its remaining occurrences do not run, and its unfinished executions are cancelled.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        delete: operations["cancel_backfill"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/errors": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Groups the permanently failed executions of a task by cause, ignoring the numbers and ids in their errors.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_task_errors"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/events": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's own events, oldest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_task_events"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/explain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Explains a task: its schedule in English, its next fires, what it is waiting for, and what happened at a
         *     given time and why. A deleted task is explained from its events.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["explain_task"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/files": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Stores a file for a parameter of `type: file`.
         * @description The body is the file, of at most 64 MiB. Give the response as the parameter's value to a start of this task, within
         *     12 hours. The `Content-Length` is reserved in the tenant's quota first; without one, up to 64 MiB are.
         *
         *     Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["upload_file"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/next": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's next fire times.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_next_fires"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/occurrences": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the occurrences of a task that are skipped or moved.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_changed_occurrences"];
        put?: never;
        /**
         * Skips, moves or restores one upcoming occurrence without changing the definition.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["change_occurrence"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/owner": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Gives a task another owner: the caller, or an API key that could save the task. The task keeps its id and its history.
         *     The caller must also have the right to change it.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        put: operations["change_task_owner"];
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/pause": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Pauses a task until it is resumed, or until the given time.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["pause_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/ping": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the ping URLs of a monitor, or of another task with a `queue` action.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        get: operations["get_ping_address"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/ping/rotate": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Gives a task a new ping URL, and revokes all of its earlier ones.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["rotate_ping_address"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/rerun": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Lists the tasks that would run again for a business date. With that list as `confirm`, it runs them, in order and once each.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["rerun_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/resolve": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Closes a failed or missing occurrence with a reason. It starts nothing, except with `release`. The task may have been deleted.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["resolve_occurrence"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/resume": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Resumes a paused task. Its misfire policy handles the missed occurrences, unless `skip_missed` is set.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["resume_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/rollback": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Saves an earlier definition of a task as its next version. It is validated and authorized like any update. A
         *     paused task stays paused.
         * @description Requires `tasks.change` (granted by the role `admin`); for the caller's own tasks, `tasks.change-own` (granted by the role `editor`).
         */
        post: operations["roll_back_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/run": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Runs a task manually. Its overlap policy applies.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["run_task"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/runs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Starts up to 1,000 jobs of a task with `overlap: allow`: all or none.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["run_task_many"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/tests/exemptions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's quarantined test cases by name, and then the runs that are excluded from flakiness.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_test_exemptions"];
        put?: never;
        /**
         * Quarantines a test case, so that `tests quarantined --for` leaves it out, or excludes a run from flakiness. Replaces
         *     an earlier exemption of that case or run.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["set_test_exemption"];
        /**
         * Ends the quarantine of a test case, or the exclusion of a run.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        delete: operations["end_test_exemption"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/tests/flaky": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the test cases that were flaky in a task's latest executions, the flakiest first.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_flaky_tests"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/tests/history": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the results of one test case in a task's latest executions.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_test_history"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/tests/trend": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the totals of a task's latest executions, and the cases that failed in any of them, by group.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_test_trend"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/timers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists a task's pending timers in the order in which they fire.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_timers"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/timers/bulk": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Sets up to 10,000 timers. None is set if one is invalid.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        post: operations["set_timers"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/timers/{key}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns a pending timer.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["get_timer"];
        /**
         * Sets a timer, or replaces the pending one with the same key.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        put: operations["set_timer"];
        post?: never;
        /**
         * Cancels a pending timer.
         * @description Requires `tasks.operate` (granted by the role `operator`); for the caller's own tasks, `tasks.operate-own` (granted by the role `editor`).
         */
        delete: operations["cancel_timer"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scheduled-tasks/{id}/versions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the versions of a task's definition, newest first, and at most 100 in a page. The list ends at the first
         *     version whose event was pruned.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_task_versions"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schedules/forecast": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Forecasts the load: the number of fires in each upcoming time step, assuming nothing changes.
         * @description Counts the occurrences of active tasks within `start_at`, `end_at` and `max_runs`, each delayed by its
         *     jitter. The overlap policy decides only at fire time whether an occurrence becomes an execution. Manual
         *     starts, events and retries are not included.
         *
         *     Requires `tasks.read` (granted by the role `viewer`) or `audit.read-all` (granted by the role `cluster-admin`).
         */
        get: operations["forecast_load"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/secrets": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the secrets that the caller manages, by name. Values are never returned.
         * @description Requires `secrets.manage` (granted by the role `admin`).
         */
        get: operations["list_secrets"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/secrets/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /**
         * Creates a secret, or changes its value, source, labels or scope. Reference it as `{{secrets.NAME}}` in the URL, headers
         *     and body of an HTTP call, or in the arguments, variables and standard input of a program.
         * @description Requires `secrets.manage` (granted by the role `admin`).
         */
        put: operations["put_secret"];
        post?: never;
        /**
         * Deletes a secret. From now on, attempts of tasks that reference it fail.
         * @description Requires `secrets.manage` (granted by the role `admin`).
         */
        delete: operations["delete_secret"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/starts": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Finds the execution of an earlier start, also after its idempotency key has expired.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["find_start"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/statistics": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns execution statistics: outcomes, durations and lateness, in total, per task and per time step.
         * @description A range with more than 250,000 executions needs a `step` of whole quarter hours, or none.
         *
         *     Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["statistics"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists the tenants of all shards, with their load.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["list_tenants"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants/{name}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /**
         * Permanently deletes a tenant and all its data. Running attempts are killed. The nodes then remove its data
         *     from their disks. Copies that moves have left on other shards are deleted too.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        delete: operations["delete_tenant"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants/{name}/export": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Exports a tenant: its state at one log index, and the events that led to it, without output and artifacts.
         * @description The response is streamed, and encrypted if the cluster has a master key. It is complete only if the stream ends
         *     normally; `escapement tenant export` checks that and writes it to a file.
         *
         *     Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["export_tenant"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants/{name}/import": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Imports the next step of an exported tenant.
         * @description `escapement tenant import` verifies a file and sends its steps in order. The first step discards an unfinished
         *     import. After the last one the tenant exists, and is paused. A step can be repeated until the next one is sent.
         *
         *     Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["import_tenant"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants/{name}/move": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Returns the progress of a tenant's last move.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        get: operations["get_tenant_move"];
        /**
         * Starts moving a tenant to another shard. Nothing changes if it is on its way there, or is already there.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        put: operations["move_tenant"];
        post?: never;
        /**
         * Aborts a move before the handover. Sent to the target, it refuses the arrival, which is possible until the
         *     takeover.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        delete: operations["abort_tenant_move"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tenants/{name}/resume": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Ends the pause of an imported tenant, and resumes the tasks that the import paused. It is safe to repeat.
         * @description Requires `cluster.manage` (granted by the role `cluster-admin`).
         */
        post: operations["resume_tenant"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/users": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists invited users by name. Users of an identity provider and of minted tokens are not included.
         * @description Requires `tokens.manage` (granted by the role `admin`).
         */
        get: operations["list_users"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/workers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /**
         * Lists workers and their attempts: every node, and the external workers that hold or wait for work.
         * @description Requires `tasks.read` (granted by the role `viewer`).
         */
        get: operations["list_workers"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/workers/{queue}/exchange": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Reports on many attempts and leases the next executions, in one request.
         * @description Each report has its own result. The idempotency key applies to the lease; a repeated completion gets the error 409.
         *
         *     Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["exchange_work"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/workers/{queue}/lease": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Leases executions from a queue to a worker. With `wait`, the request blocks until one is available.
         * @description Requires `queues.work` (granted by the role `operator`).
         */
        post: operations["lease_executions"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/healthz": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Liveness check: succeeds if the process responds. */
        get: operations["get_health"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/hooks/{key}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /**
         * Receives a webhook of up to 1 MiB, and publishes the hook's event. The key in the path and the sender's
         *     signature are its credentials. Query parameters are not read.
         */
        post: operations["deliver_to_hook"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/metrics": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Returns this node's metrics for Prometheus. */
        get: operations["get_metrics"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/openapi.json": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Returns the OpenAPI document of this API. */
        get: operations["get_openapi"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/ping/{key}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Reports success, for clients that can only send `GET` or `HEAD`. */
        get: operations["ping_by_reading"];
        put?: never;
        /** Reports that a job which runs elsewhere has succeeded. The end of the body is stored as its result. */
        post: operations["ping"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/ping/{key}/{signal}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Reports a signal, for clients that can only send `GET` or `HEAD`. */
        get: operations["ping_signal_by_reading"];
        put?: never;
        /**
         * Reports a start, a failure, a log message or an exit code. After a tenant's ping key, reports the success of
         *     the monitor with that slug.
         */
        post: operations["ping_signal"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/ping/{key}/{slug}/{signal}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Reports a signal by slug, for clients that can only send `GET` or `HEAD`. */
        get: operations["ping_slug_signal_by_reading"];
        put?: never;
        /** Reports a start, a failure, a log message or an exit code for the monitor with a slug. */
        post: operations["ping_slug_signal"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/readyz": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Readiness check: succeeds if the node reaches a majority and has its history. */
        get: operations["get_readiness"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
}
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        /** @description The acknowledgement of an incident. */
        Acknowledgement: {
            /** @description When the acknowledgement expires. Default: when the task recovers. */
            until?: string | null;
        };
        /** @description What a task does. */
        Action: components["schemas"]["HttpAction"] | components["schemas"]["ProcessAction"] | components["schemas"]["QueueAction"] | components["schemas"]["BuiltinAction"] | components["schemas"]["WorkflowAction"] | components["schemas"]["ContainerAction"];
        /** @description A task that a problem affects. */
        AffectedTask: {
            /** @description Its id. */
            id: string;
            /** @description Its name. */
            name: string;
        };
        /**
         * @description The required outcome of the preceding tasks.
         * @enum {string}
         */
        AfterCondition: "all_succeeded" | "all_done" | "any_failed";
        /** @description When other tasks end. */
        AfterTrigger: {
            by?: components["schemas"]["JoinKey"] | null;
            /** @description The required outcome of those tasks. Default: `all_succeeded`. */
            condition?: components["schemas"]["AfterCondition"];
            /** @description Their ids or names, 1 to 32. Responses contain ids. */
            tasks: string[];
            /**
             * @description The IANA time zone of the dates of its runs and of its deadline. It is required if those tasks have different
             *     zones. Default: the zone of those tasks.
             * @example Europe/Berlin
             */
            timezone?: string | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "after";
        };
        /** @description An agent, or a node that is a host. */
        Agent: {
            /** @description Those of its attempts that belong to the caller's tenant. */
            attempts: components["schemas"]["AgentAttempt"][];
            /** @description When it last went online or offline. */
            changed_at: string;
            /** @description Its condition. */
            condition: components["schemas"]["AgentCondition"];
            /**
             * Format: int64
             * @description The free space on the disk of its data directory. Absent without a recent sample.
             */
            disk_free_bytes?: number | null;
            /** @description Why it is drained. */
            drain_reason?: string | null;
            /** @description When its drain ends automatically. */
            drained_until?: string | null;
            /** @description What it reports about itself. Facts never make a selector match. */
            facts: {
                [key: string]: string;
            };
            /** @description Whether it makes HTTP calls. */
            http: boolean;
            /** @description The container images that it allows. */
            images: string[];
            /** @description When it joined. */
            joined_at: string;
            /** @description Its labels, which `hosts.match` selects. */
            labels: {
                [key: string]: string;
            };
            last_result: components["schemas"]["AgentResult"] | null;
            /**
             * Format: double
             * @description Its load average of the last minute, divided by its processors. Absent without a recent sample.
             */
            load?: number | null;
            /**
             * Format: int64
             * @description Its available memory. Absent without a recent sample.
             */
            memory_free_bytes?: number | null;
            /** @description Its name; `node-ID` for a node. */
            name: string;
            /** @description Whether it is a node. A node serves every tenant, and cannot be changed here. */
            node: boolean;
            /** @description Whether the leader receives its heartbeats, whatever its condition. */
            online: boolean;
            /** @description Its problems, each with a description: `blocked` and `unresponsive`, which keep work from it, and `duplicated`. */
            problems: {
                [key: string]: string;
            };
            /** @description The programs that it allows; null for any. */
            programs: string[] | null;
            /**
             * Format: int32
             * @description The number of attempts that it holds.
             */
            running: number;
            /**
             * Format: int32
             * @description Maximum concurrent attempts; 0 while it is stopped.
             */
            slots: number;
        };
        /** @description An attempt that an agent holds. */
        AgentAttempt: {
            /**
             * Format: uuid
             * @description The execution.
             */
            execution_id: string;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
            /** @description Whether it has been out of contact for its `lost_after`. */
            unreachable: boolean;
        };
        /**
         * @description The condition of an agent.
         * @enum {string}
         */
        AgentCondition: "online" | "offline" | "drained" | "revoked";
        /** @description An artifact of an earlier step. */
        AgentInput: {
            /** @description Whether it is executable. */
            executable: boolean;
            /** @description Whether the program starts without it if it is unavailable. */
            optional: boolean;
            /** @description Its path below `ESCAPEMENT_ARTIFACTS`. */
            path: string;
        };
        /** @description The artifacts of earlier steps. */
        AgentInputs: {
            /** @description The files. */
            items: components["schemas"]["AgentInput"][];
            /** @description The targets of the symbolic links, by path. */
            links: {
                [key: string]: string;
            };
            /** @description Always null. */
            next_cursor: string | null;
        };
        /** @description A request to register an agent. */
        AgentJoin: {
            /** @description The SHA-256 digest of the secret in the agent's key, in hexadecimal. */
            key_digest: string;
            /** @description The agent's name: letters, digits, `-`, `_` and `.`. */
            name: string;
            /** @description The join token. */
            token: string;
        };
        /** @description An execution that has ended on an agent. */
        AgentResult: {
            /**
             * Format: uuid
             * @description The execution.
             */
            execution_id: string;
            /** @description When it ended. */
            finished_at: string;
            /** @description Its final status. */
            status: components["schemas"]["Status"];
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
        };
        /** @description An alert rule. */
        Alert: {
            /**
             * Format: double
             * @description For `result`: a larger number raises the alert. Without `above` and `below`, an unusual one does.
             */
            above?: number | null;
            /**
             * Format: int32
             * @description The minimum number of executions for the rule to apply.
             */
            at_least: number;
            /**
             * Format: double
             * @description For `result`: a smaller number raises the alert.
             */
            below?: number | null;
            /** @description The monitored metric. */
            figure: string;
            /** @description The threshold; null if the rule alerts on unusual values. */
            limit: unknown;
            /** @description The name. */
            name: string;
            /** @description The evaluation window; `0s` for `result`. */
            over: string;
            /** @description For `result`, where it is required: a JSON Pointer to the number, such as `/bytes`. */
            pointer?: string | null;
            /** @description The monitored queue, if any. */
            queue: string | null;
            /** @description The active alerts. */
            raised: components["schemas"]["RaisedAlert"][];
            /** @description For `duration`: judges each run instead of the median. A run that is unusually short for its task raises the alert. */
            short?: boolean | null;
            /** @description For `result`: results from before this time are not compared with, which accepts a new level. */
            since?: string | null;
            /**
             * Format: int32
             * @description The multiple of the usual spread that counts as unusual.
             */
            spreads: number;
            /** @description For `result`: the step of a workflow that returns the number. */
            step?: string | null;
            tasks: components["schemas"]["TaskScope"];
            /** @description Time of the last change. */
            updated_at: string;
            /** @description The subject that made the last change. */
            updated_by: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each change.
             */
            version: number;
            /**
             * @description For `duration` with a `limit`, and `result` with `above` or `below`: a trend that will cross the limit within this
             *     time raises the alert too.
             */
            within?: string | null;
        };
        /** @description The definition of an alert rule. */
        AlertDefinition: {
            /**
             * Format: double
             * @description For `result`: a larger number raises the alert. Without `above` and `below`, an unusual one does.
             */
            above?: number | null;
            /**
             * Format: int32
             * @description The minimum number of executions in the window for the rule to apply. Default: 10. For `result`, the
             *     minimum number of earlier results, by default 1.
             */
            at_least?: number | null;
            /**
             * Format: double
             * @description For `result`: a smaller number raises the alert.
             */
            below?: number | null;
            /**
             * @description `failure_rate`, `lateness`, `start_delay`, `duration`, `queue_time`, `running_time`, `disk_free`,
             *     `disk_full_in`, `queue_length`, `queue_age`, `host_load`, `host_memory_free`, `host_disk_free`, or `result` for a number in the results of `tasks`.
             * @example failure_rate
             */
            figure: string;
            /**
             * @description The threshold: a ratio such as `0.2` for `failure_rate`, the minimum free bytes for disks and memory, a
             *     count for `queue_length`, the load for each processor for `host_load`, and a duration such as `5m` for the others. If omitted, the rule alerts
             *     on values that are unusual for the hour; `disk_full_in` defaults to `1d`. `result` takes `above` and `below` instead.
             */
            limit?: unknown;
            /**
             * @description The evaluation window, ending now. Default: `1h`. `result` has none.
             * @example 1h
             */
            over?: string | null;
            /** @description For `result`, where it is required: a JSON Pointer to the number, such as `/bytes`. */
            pointer?: string | null;
            /** @description For `queue_length` and `queue_age`: only consider this queue of external workers. */
            queue?: string | null;
            /** @description For `duration`: judges each run instead of the median. A run that is unusually short for its task raises the alert. */
            short?: boolean | null;
            /** @description For `result`: results from before this time are not compared with, which accepts a new level. */
            since?: string | null;
            /**
             * Format: int32
             * @description How far a value must be from the usual level to count as unusual, in multiples of the usual
             *     spread. Default: 5.
             */
            spreads?: number | null;
            /** @description For `result`: the step of a workflow that returns the number. */
            step?: string | null;
            tasks?: components["schemas"]["TaskScope"] | null;
            /**
             * @description For `duration` with a `limit`, and `result` with `above` or `below`: a trend that will cross the limit within this
             *     time raises the alert too.
             */
            within?: string | null;
        };
        /** @description The alerts that a rule would have raised. */
        AlertTrial: {
            /** @description The start of the tested range. */
            from: string;
            /** @description The alerts; at most 1000. */
            items: components["schemas"]["PastAlert"][];
            /** @description The end of the tested range. */
            to: string;
        };
        /** @description An API key, without the key itself. */
        ApiKey: {
            /** @description The operation ids to which it is limited. */
            calls: string[];
            /** @description When the key was created. */
            created_at: string;
            /** @description Who created the key. */
            created_by: string;
            /** @description When the key expires; null if it is valid until revoked. */
            expires_at: string | null;
            /** @description The host labels to which it is limited; omitted if there are none. */
            host_labels?: {
                [key: string]: string;
            };
            /** @description The labels to which it is limited. */
            labels: {
                [key: string]: string;
            };
            /** @description When the key was last used, to the hour. */
            last_used_at: string | null;
            /** @description The name. */
            name: string;
            /** @description When its previous secret ends or has ended; omitted if the rotation had no overlap. */
            overlap_until?: string | null;
            /** @description The queues to which it is limited. */
            queues: string[];
            /** @description The key's roles. */
            roles: string[];
            /** @description When the key last got a new secret; omitted if it never did. */
            rotated_at?: string | null;
            /** @description Who rotated it then. */
            rotated_by?: string | null;
            /** @description The disabled users with whom it is suspended; omitted if there are none. */
            suspended_with?: string[];
            /** @description Whether it is suspended until it is confirmed, because its tenant was restored or imported; omitted if not. */
            unconfirmed?: boolean;
        };
        /** @description A step of a workflow that waits for a person, and what a decision on it covers. */
        Approval: {
            /**
             * @description The artifacts of the steps before it and of their calls, ordered by step, item and path. Those of called tasks that
             *     you may not read are left out, but the digest covers them.
             */
            artifacts: components["schemas"]["ApprovalArtifact"][];
            /** @description The approval's own parameters, each as its JSON Schema. A grant gives their values in `parameters`. */
            asks_for?: {
                [key: string]: Record<string, unknown>;
            };
            /** @description The step's description, if it has one. */
            description?: string | null;
            /** @description One digest of the definition, the parameters and the artifacts. Send it with the decision. */
            digest: string;
            /** @description The digests that `digest` is computed from. */
            digests: components["schemas"]["ApprovalDigests"];
            /** @description When it times out; null if it waits indefinitely. */
            expires_at: string | null;
            /** @description Present if the run would wait for it after the approval. Lists omit it. */
            hold?: components["schemas"]["TaskHold"];
            /**
             * Format: uuid
             * @description The step's execution.
             */
            id: string;
            /** @description The steps that run only if it is granted. */
            later_steps: string[];
            /** @description Whether the requesters may not approve. */
            not_requester: boolean;
            /** @description The run's parameters. */
            parameters: {
                [key: string]: unknown;
            };
            /** @description When it began to wait. */
            requested_at: string;
            /** @description Who started or retried the run. */
            requesters: string[];
            /** @description The role that the approver needs; null if anyone who may operate the task decides. */
            role: string | null;
            /**
             * Format: uuid
             * @description Its run.
             */
            run_id: string;
            /**
             * Format: int64
             * @description The run's number among the runs of its task.
             */
            run_number?: number | null;
            /** @description The step's name. */
            step: string;
            /**
             * Format: uuid
             * @description The workflow's task.
             */
            task_id: string;
            /** @description The task's name in the definition that the run uses. */
            task_name: string;
            /**
             * Format: int32
             * @description The version of that definition.
             */
            task_version: number;
            /** @description The run's title, if its task has `title`. */
            title?: string | null;
        };
        /** @description A file that an approval covers. */
        ApprovalArtifact: {
            /**
             * Format: uuid
             * @description The execution from which it can be downloaded.
             */
            execution_id: string;
            /**
             * Format: int32
             * @description The index of the item in that step's matrix, from 0; null without a matrix.
             */
            item: number | null;
            /** @description Its path. */
            path: string;
            /** @description The SHA-256 digest of its content. */
            sha256: string;
            /** @description The step that kept it, as `CALL/STEP` or `CALL/ITEM/STEP` in a called workflow. */
            step: string;
        };
        /** @description A recorded decision on an approval. */
        ApprovalDecision: {
            /** @description Who decided. */
            approver: string;
            /**
             * Format: int64
             * @description The `seq` of the decision's event, for `escapement audit prove`.
             */
            audit_seq: number;
            /** @description The approver's comment. */
            comment: string | null;
            /** @description When the decision was recorded. */
            decided_at: string;
            /** @description `approved` or `rejected`. */
            decision: string;
            /** @description The digest of what was decided on. */
            digest: string;
            /**
             * Format: uuid
             * @description The step's execution, whose `result` has the other fields.
             */
            execution_id: string;
            /** @description Present if the run would wait for it after the approval. Lists omit it. */
            hold?: components["schemas"]["TaskHold"];
            /** @description The values of the approval's parameters, with their defaults, if it has any and was granted. */
            parameters?: {
                [key: string]: unknown;
            } | null;
        };
        /** @description SHA-256 digests of the parts of an approval. */
        ApprovalDigests: {
            /** @description Of the list of artifacts. */
            artifacts: string;
            /** @description Of the definition as it is stored. */
            definition: string;
            /** @description Of the parameters. */
            parameters: string;
        };
        /** @description A file that an attempt kept. It stays listed after its content has expired. */
        Artifact: {
            /**
             * Format: int32
             * @description The attempt that kept it, from 1.
             */
            attempt: number;
            /**
             * Format: int64
             * @description Its size.
             */
            bytes: number;
            /** @description Whether it is executable. */
            executable: boolean;
            /**
             * Format: uuid
             * @description The execution that kept it. In the list of a workflow, this is the step's execution, or one that it called.
             */
            execution_id: string;
            /**
             * Format: date-time
             * @description When its content expires. An open run or a legal hold keeps it longer.
             */
            expires_at: string | null;
            /**
             * Format: int32
             * @description The position of the item in the step's matrix, from 0; null without a matrix.
             */
            item: number | null;
            /** @description Whether it is a test report that matched the action's `junit`. */
            junit: boolean;
            /** @description Whether that is the execution's latest attempt, whose artifacts later steps get. */
            latest: boolean;
            /** @description Its target, if it is a symbolic link. Its content is then empty. */
            link?: string | null;
            /** @description The values of that item. */
            matrix?: Record<string, unknown> | null;
            /**
             * @description Its path below the program's working directory.
             * @example dist/app.tar.gz
             */
            path: string;
            /** @description The SHA-256 digest of its content, in hexadecimal. */
            sha256: string;
            /** @description The name of the step, as `CALL/STEP` or `CALL/ITEM/STEP` in a called workflow; null outside a workflow. */
            step: string | null;
        };
        /** @description One attempt. */
        Attempt: {
            /**
             * Format: double
             * @description CPU time of the program and its descendants; null for other actions, or if unknown.
             */
            cpu_seconds: number | null;
            /** @description Why it failed. */
            error: string | null;
            failure: components["schemas"]["Failure"] | null;
            /** @description The end time. */
            finished_at: string | null;
            /** @description The host, if an agent ran the attempt. */
            host?: string | null;
            /** @description Present and true while its host has been out of contact for the task's `lost_after`. */
            is_unreachable?: boolean;
            /**
             * Format: int32
             * @description The attempt number, from 1.
             */
            number: number;
            /** @description The outcome; null while the attempt runs. A try of a `poll` that is repeated has `not_yet`. */
            outcome: string | null;
            /**
             * Format: int64
             * @description Peak memory of the largest process, in bytes.
             */
            peak_memory_bytes: number | null;
            /** @description The start time. */
            started_at: string;
            /** @description The worker that ran the attempt. */
            worker: string;
        };
        /** @description The requests about one attempt, in the order in which they take effect. At least one is required. */
        AttemptReport: {
            completion?: components["schemas"]["CompletionReport"] | null;
            heartbeat?: components["schemas"]["Heartbeat"] | null;
            /** @description The execution. */
            id: string;
            output?: components["schemas"]["OutputReport"] | null;
        };
        /** @description An occurrence that should have fired, and its outcome. */
        AuditedFire: {
            /** @description The scheduled time, or the time to which the occurrence was manually moved. */
            at: string;
            /** @description The execution that was created or skipped. */
            execution_id: string | null;
            /** @description The reason in a sentence. */
            explanation: string | null;
            /** @description When that host started or skipped it, which may be long before `settled_at`. Absent if that is unknown. */
            handled_at?: string | null;
            /** @description The outcomes on its hosts, for each step that runs on each host. Absent if there is none. */
            hosts?: components["schemas"]["AuditedHosts"][];
            /**
             * Format: int64
             * @description Milliseconds from the scheduled time to that timestamp, or to `handled_at`, if the occurrence fired.
             */
            lateness_ms: number | null;
            /** @description The host to which the occurrence is or was lent (`offline`). Absent otherwise. */
            lent_to?: string | null;
            /**
             * Format: int64
             * @description The index of the log entry that settled the occurrence.
             */
            log_index: number | null;
            /** @description The original time of a moved occurrence. */
            moved_from: string | null;
            /**
             * @description `overlap`, `overlap_queue_full`, `too_many_open`, `owner_disabled`, `quota_reached`, `calendar`,
             *     `by_hand`, `moved`, `paused`, `made_good`, `passed_over`, `clock_ahead`, `unsettled` or `groundless`.
             *     For a task with `offline` also `lent`, `awaiting_return`, `handover`, `outcome_unknown` or `duplicate`.
             *     For a timer `cancelled`, `replaced`, `task_deleted`, `restored`, `paused`, `overdue`, `overtaken`, `early`,
             *     `never_set` or `duplicate`.
             */
            reason: string | null;
            /**
             * Format: int64
             * @description The `seq` of the event that settled it.
             */
            seq: number | null;
            /** @description The leader's timestamp on the log entry that settled the occurrence. */
            settled_at: string | null;
            /**
             * @description `on_time` (timestamped at most one second after it was due), `late`, `delayed_by_overlap`, `skipped`,
             *     `missed`, `pending`, or `unexpected` (it fired although no definition scheduled it, or it should not
             *     have fired).
             */
            status: string;
            /** @description The task. */
            task_id: string;
            /** @description The tenant. */
            tenant: string;
            /** @description The key, if the occurrence is a timer. Absent otherwise. */
            timer_key?: string | null;
        };
        /** @description A page of occurrences, with totals for the whole range. */
        AuditedFires: {
            /** @description The time as of which the result holds. */
            as_of: string;
            /** @description The occurrences, in order. */
            items: components["schemas"]["AuditedFire"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor: string | null;
            /** @description Totals per status for the whole range. */
            totals: components["schemas"]["FireTotals"];
            /** @description The version of the time zone data used to evaluate the schedules. */
            zone_data: string;
        };
        /** @description A host on which an occurrence has not succeeded exactly once. */
        AuditedHost: {
            /** @description The host's latest execution. */
            execution_id: string | null;
            /** @description The reason in a sentence. */
            explanation: string;
            /** @description The host's name. */
            host: string;
            /** @description Whether the log is inconsistent about the host. */
            is_discrepancy: boolean;
            /** @description Whether an attempt started on the host. */
            ran: boolean;
            /**
             * @description `pending`, `failed`, `timed_out`, `lost`, `cancelled`, `skipped`, `missing` (the run ended without an
             *     outcome for the host) or `duplicate` (the host has more than one).
             */
            status: string;
        };
        /** @description The outcomes of one step of an occurrence on each of its hosts. */
        AuditedHosts: {
            /** @description Every other host, and the discrepancies of rounds before a retry. */
            exceptions: components["schemas"]["AuditedHost"][];
            /** @description The number of hosts on which an attempt started. */
            ran: number;
            /** @description The step; `hosts` for a task that is not a workflow. */
            step: string;
            /** @description The number of hosts on which it succeeded. */
            succeeded: number;
            /** @description The number of hosts that were fixed in the log; 0 if none matched. */
            total: number;
        };
        /** @description A backfill. */
        Backfill: {
            /**
             * Format: int32
             * @description Maximum concurrent executions.
             */
            concurrency: number;
            /** @description Whether its runs are extra, because they override a value. They then make up for nothing. */
            extra?: boolean;
            /** @description The first occurrence. */
            from: string;
            /** @description The backfill's id. */
            id: string;
            /**
             * Format: int32
             * @description The number of occurrences not yet started.
             */
            left: number;
            /** @description The occurrences of the range that it does not run. Only the response that starts it has them. */
            left_out?: components["schemas"]["LeftOutOccurrence"][];
            /**
             * Format: int32
             * @description The number of unfinished executions.
             */
            open: number;
            /** @description When the backfill was requested. */
            started_at: string;
            /** @description The task that is run. */
            task_id: string;
            /** @description The last occurrence. */
            to: string;
            /**
             * Format: int32
             * @description The number of occurrences.
             */
            total: number;
        };
        /** @description A past time range to run. */
        BackfillRange: {
            /** @description Whether it also runs the occurrences that are done, resolved or under way. Default: false. */
            again?: boolean;
            /**
             * Format: int32
             * @description Maximum concurrent executions. Above 1, they also run beside the task's other executions. Default: `1`.
             */
            concurrency?: number;
            /**
             * @description The start of the range (inclusive): a business date of the task, or a time.
             * @example 2026-03-01
             */
            from: string;
            /** @description Values for the task's parameters. They take precedence over those of the schedules. */
            parameters?: Record<string, unknown> | null;
            /** @description Whether its runs count as regular, although `parameters` overrides a value. Default: false. */
            regular?: boolean;
            /**
             * @description The end of the range (inclusive): a business date up to today's, or a time in the past.
             * @example 2026-03-07
             */
            to: string;
        };
        /** @description The circuit breaker of a target. */
        Breaker: {
            /** @description When the state last changed; null if it never did. */
            changed_at: string | null;
            /**
             * Format: int32
             * @description Failed attempts since the last success.
             */
            failures: number;
            /**
             * @description Its target, from the path: `http:` and a host, `process:` and a program, `container:` and an
             *     image, `script:` and the start of its hash, `queue:` and a queue, or `builtin`.
             * @example http:runner.example
             */
            key: string;
            /** @description When a probe attempt is allowed; null unless the breaker opened automatically. */
            open_until: string | null;
            /**
             * Format: uuid
             * @description The execution whose attempt is probing the target.
             */
            probe: string | null;
            /** @description The breaker's state. */
            state: components["schemas"]["BreakerState"];
            /** @description The number of waiting executions that call the target. */
            waiting: number;
        };
        /** @description A manual change to a circuit breaker. */
        BreakerChange: {
            /** @description The new state. */
            state: components["schemas"]["WantedBreakerState"];
        };
        /**
         * @description The state of a circuit breaker.
         * @enum {string}
         */
        BreakerState: "closed" | "open" | "half_open";
        /** @description Runs one of the scheduler's builtin operations. */
        BuiltinAction: {
            /** @description The operation. */
            operation: components["schemas"]["Operation"];
            /** @description A JSON object. */
            parameters?: unknown;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "builtin";
        };
        /** @description The result for one task of a bulk request. */
        BulkItemResult: {
            /** @description The error code, if the task failed. */
            code?: string | null;
            /** @description A human-readable description of the problem. */
            detail?: string | null;
            /** @description The invalid fields, relative to the task. */
            errors?: components["schemas"]["FieldError"][];
            /**
             * Format: uuid
             * @description Its id, if it was created.
             */
            id?: string | null;
            /** @description The zero-based index in the request. */
            index: number;
            /**
             * Format: int32
             * @description The HTTP status that a single request would have returned.
             */
            status: number;
            /**
             * Format: int32
             * @description Its version, if it was created.
             */
            version?: number | null;
            /** @description Probable mistakes in a task that was created. */
            warnings?: string[];
        };
        /** @description The retry or cancellation of all executions that match a filter. */
        BulkOperation: {
            /** @description `retry` or `cancel`. */
            action: string;
            /**
             * Format: int64
             * @description Those that it has retried or cancelled.
             */
            done: number;
            /** @description Its filter, by the names of the query parameters. */
            filter: Record<string, unknown>;
            /** @description When it ended. */
            finished_at: string | null;
            /**
             * Format: uuid
             * @description Its id.
             */
            id: string;
            /**
             * Format: int64
             * @description Those that it has not reached, or that no longer matched when it did.
             */
            left: number;
            /** @description The refusals by their kind. */
            reasons: components["schemas"]["BulkRefusals"][];
            /**
             * Format: int64
             * @description Those that were refused.
             */
            refused: number;
            /** @description Who requested it. */
            requested_by: string;
            /** @description When it was accepted. */
            started_at: string;
            /** @description `running`, `completed` or `stopped`. */
            state: string;
            /** @description Why it was stopped. */
            stop_reason: string | null;
            /**
             * Format: int64
             * @description The executions that matched: the sum of `done`, `refused` and `left`.
             */
            total: number;
        };
        /** @description The executions in one batch of a bulk operation. */
        BulkOutcomes: {
            /** @description Those that were retried or cancelled. */
            done: string[];
            /** @description The cursor of the batch before it. */
            next_cursor: string | null;
            /** @description Those that were refused, each with the problem that a request for it alone would have returned. */
            refused: components["schemas"]["NotRetried"][];
        };
        /** @description A bulk operation's refusals of one kind. */
        BulkRefusals: {
            /**
             * Format: int64
             * @description Their number.
             */
            count: number;
            /** @description The first of them. */
            example: components["schemas"]["NotRetried"];
        };
        /** @description The result of a bulk request. */
        BulkResult: {
            /** @description The number of tasks created. */
            created: number;
            /** @description The number of tasks that failed. */
            failed: number;
            /** @description One result per task, in request order. */
            items: components["schemas"]["BulkItemResult"][];
        };
        /** @description The body of a bulk start. */
        BulkRunRequest: {
            /** @description Why the jobs run despite enforced calendars. Only for administrators. */
            override_calendar?: string | null;
            /** @description 1 to 1,000 starts. */
            runs: components["schemas"]["RunRequest"][];
        };
        /** @description A timer in a bulk request. */
        BulkTimer: {
            /** @description When it fires. A time in the past means now. */
            at?: string | null;
            /**
             * @description The delay from now, by the cluster's clock. Give either this or `at`.
             * @example 30m
             */
            in?: string | null;
            /** @description Its key. */
            key: string;
            /** @description It fires at most this long after the first of the pending timers that replaced each other was set. */
            max_delay?: string | null;
            /** @description Values for the task's parameters, by name. Omitted ones get their defaults. */
            parameters?: unknown;
        };
        /** @description When the business dates of a task begin. */
        BusinessDay: {
            /**
             * Format: int32
             * @description The seconds from local midnight to the beginning of a date.
             */
            starts_at_second: number;
            /** @description Their IANA time zone. A task that runs after others has that of its predecessors. */
            timezone: string;
        };
        /** @description What happens to the occurrences of a schedule on the days that a calendar closes. */
        BusinessDays: {
            /**
             * @description The name of a calendar without windows. It lists the closed days or, with `mode: only`, the business days.
             * @example bank
             */
            calendar: string;
            /**
             * Format: int32
             * @description The business days by which each occurrence then moves; earlier if negative. Default: `0`.
             */
            offset?: number;
            /** @description Whether an occurrence on a closed day is dropped, or moves to the previous or the next business day. Default: required if the schedule fires less than weekly, otherwise `skip`. */
            roll?: components["schemas"]["Roll"];
        };
        /** @description A named set of days and windows that restricts the schedules of the tasks that reference it. */
        Calendar: components["schemas"]["CalendarDefinition"] & {
            /**
             * @description The name, from the path.
             * @example de-holidays
             */
            name: string;
            /** @description Present if the calendar is enforced. */
            state?: components["schemas"]["CalendarState"];
            /**
             * Format: int64
             * @description Number of tasks that reference it.
             */
            tasks: number;
            /** @description Time of the last change. */
            updated_at: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each change.
             */
            version: number;
            /** @description In the response to a put: probable mistakes, and hosts that the change has not reached. */
            warnings?: string[];
        };
        /** @description The definition of a calendar. */
        CalendarDefinition: {
            /**
             * @description Days and inclusive ranges of days. Without a year they recur every year, and weekdays such as `Sat` every week.
             *     A name in parentheses may follow each.
             * @example [
             *       "2026-12-25",
             *       "2026-12-24/2027-01-01",
             *       "12-25 (Christmas Day)"
             *     ]
             */
            days?: string[];
            /** @description A human-readable description. */
            description?: string;
            /**
             * @description Whether it applies to every start, and not only to schedules: at forbidden times, manual starts and retries
             *     are refused, and other work waits. Default: false.
             */
            enforce?: boolean;
            /**
             * @description Only tasks that have all of these labels can use the calendar. A request without them keeps them, or gives a new
             *     calendar those of the caller's API key or grant. `{}` removes them.
             * @example {
             *       "team": "maps"
             *     }
             */
            labels?: {
                [key: string]: string;
            } | null;
            /** @description Whether tasks are excluded from the covered times or restricted to them. Default: `exclude`. */
            mode?: components["schemas"]["CalendarMode"];
            /**
             * @description The IANA time zone of the days, and of windows without their own. If null, each task's own time
             *     zone applies, or UTC if the calendar is enforced.
             */
            timezone?: string | null;
            /**
             * @description Weekly, daily or dated windows, with an exclusive end. A window may have its own time zone.
             * @example [
             *       "Sat 22:00-Sun 04:00 Europe/Paris",
             *       "22:00-04:00",
             *       "2027-11-25T18:00/2027-11-30T06:00"
             *     ]
             */
            windows?: string[];
        };
        /**
         * @description How a calendar treats the times it covers.
         * @enum {string}
         */
        CalendarMode: "exclude" | "only";
        /** @description Why an execution runs despite enforced calendars. */
        CalendarOverride: {
            /** @description The reason, for the audit log. */
            reason: string;
        };
        /** @description The present state of an enforced calendar. */
        CalendarState: {
            /** @description Whether it allows work. */
            open: boolean;
            /** @description It stays so at least until this time. A change is looked for about a year ahead. */
            until: string;
        };
        /** @description The head of a tenant's hash chain. */
        Chain: {
            /** @description The hash of the last event, which covers all earlier events. */
            hash: string;
            /** @description The hash of that event. */
            let_go_hash: string;
            /**
             * Format: int64
             * @description The `seq` of the last pruned event (`keep_events`); 0 if none were pruned.
             */
            let_go_seq: number;
            /**
             * Format: int32
             * @description The tenant's numeric ID, as stored in its events.
             */
            number: number;
            /**
             * Format: int64
             * @description The `seq` of the last event.
             */
            seq: number;
            /** @description The tenant. */
            tenant: string;
        };
        /** @description The head of a tenant's hash chain at a checkpoint. */
        ChainCheckpoint: {
            /**
             * Format: int64
             * @description The number of retained events.
             */
            events: number;
            /** @description The hash of the last event, which covers all earlier events. */
            hash: string;
            /**
             * Format: int64
             * @description The number of earlier events that had been pruned (`keep_events`).
             */
            let_go: number;
            /**
             * Format: int32
             * @description The tenant's numeric ID, as stored in its events.
             */
            number: number;
            /** @description The root of the Merkle tree (RFC 6962) whose leaves are the hashes of the retained events. */
            root: string;
            /** @description The tenant. */
            tenant: string;
        };
        /** @description The heads of the hash chains. */
        Chains: {
            /** @description Whether all tenants are included, as a replay of the state requires. */
            all_tenants: boolean;
            /** @description The hash chains. */
            items: components["schemas"]["Chain"][];
            /**
             * Format: int64
             * @description The log index up to which events may have been pruned (`keep_events`); 0 if none were.
             */
            let_go_log_index: number;
            /**
             * Format: int64
             * @description The log index at which these are the heads.
             */
            log_index: number;
            /** @description Always null: there is one page. */
            next_cursor?: string | null;
            /** @description The hash of the whole state at `log_index`, if requested with `state=true`. */
            state_hash: string | null;
        };
        /**
         * @description The kind of a planned change.
         * @enum {string}
         */
        Change: "create" | "replace" | "none";
        /** @description What happened, or happens, to one task or setting. */
        ChangePart: {
            /** @description `created`, `changed`, `deleted`, `restored`, `paused` or `resumed`. */
            action: string;
            /** @description Its value afterwards. */
            after?: Record<string, unknown> | null;
            /** @description Its value before, with credentials masked. Absent if it had none, or that is unknown. */
            before?: Record<string, unknown> | null;
            /** @description In an undo: whether this overwrites a later change. */
            is_overtaken?: boolean;
            /** @description `task`, `calendar`, `pool`, `limit`, `notification`, `alert`, `hook`, `grant`, `secret`, `quarantine` or `exclusion`. */
            kind: string;
            /** @description Its name. */
            name: string;
            /** @description What selects it in `of` and `only`, such as `pool/db` or `task/ID`. */
            subject: string;
        };
        /** @description An occurrence that is skipped or moved. */
        ChangedOccurrence: {
            /** @description The scheduled time. */
            at: string;
            /** @description `skip` or `move`. */
            do: string;
            /** @description Whether it was moved to an earlier time and has already run. */
            done: boolean;
            /** @description The new time. */
            to: string | null;
        };
        /** @description A field in which a planned task differs from the existing one. */
        ChangedTaskField: {
            /** @description Its planned value. */
            after: unknown;
            /** @description Its present value. */
            before: unknown;
            /** @description Its name. */
            field: string;
        };
        /**
         * @description The channel that delivers messages. Strings may reference secrets as `{{secrets.NAME}}`. Secret values are
         *     returned as `***`, which may be sent back unchanged. Callers without `notifications.manage` see only the
         *     scheme, host and port of a URL, and no arguments of a program.
         */
        Channel: components["schemas"]["WebhookChannel"] | components["schemas"]["EmailChannel"] | components["schemas"]["SlackChannel"] | components["schemas"]["TeamsChannel"] | components["schemas"]["PagerdutyChannel"] | components["schemas"]["ProgramChannel"] | components["schemas"]["QueueChannel"] | components["schemas"]["EventChannel"];
        /** @description The heads of the hash chains, signed by the cluster. */
        Checkpoint: {
            /** @description The time of the checkpoint. */
            at: string;
            /** @description The name of the cluster. */
            cluster: string;
            /** @description The cluster's public key in base64url, as in `/.well-known/jwks.json`. */
            key: string;
            /**
             * Format: int64
             * @description The log index at which these were the heads.
             */
            log_index: number;
            /**
             * @description The Ed25519 signature in base64url of this document without this field, in the canonical form of RFC
             *     8785.
             */
            signature: string;
            /** @description The hash chains. */
            tenants: components["schemas"]["ChainCheckpoint"][];
        };
        /** @description When to stop calling a target that keeps failing. */
        CircuitBreaker: {
            /**
             * Format: int32
             * @description How many consecutive failures open the breaker.
             */
            failure_threshold: number;
            /** @description How long it stays open. */
            open_for: string;
        };
        /** @description The cluster's members and leader. */
        Cluster: {
            /**
             * Format: int64
             * @description The leader; null if none is known, or if it has lost its quorum.
             */
            leader: number | null;
            /** @description Whether a majority of voters responds. Without one, nothing fires and nothing can be changed. */
            majority: boolean;
            /** @description The master keys that a member has or the state needs. Only in the response of `get_cluster_status`. */
            master_keys?: components["schemas"]["MasterKey"][];
            /**
             * Format: int64
             * @description The responding node. If it is not among the members, it was removed or has not been added yet.
             */
            node: number | null;
            /** @description The members. */
            nodes: components["schemas"]["Node"][];
            /**
             * Format: int32
             * @description The node's process ID.
             */
            process: number;
            /**
             * Format: int64
             * @description The Raft term.
             */
            term: number;
            /** @description The program's version. */
            version: string;
            /** @description Problems that need attention, such as differing time zone data. */
            warnings: string[];
            /**
             * @description The leader's version of the IANA time zone data, which is used for scheduling; null if unknown.
             * @example 2025b
             */
            zone_data: string | null;
        };
        /**
         * @description What ends an attempt of an HTTP action.
         * @enum {string}
         */
        Completion: "response" | "callback";
        /**
         * @description An attempt's outcome, as reported by its worker.
         * @enum {string}
         */
        CompletionOutcome: "succeeded" | "failed" | "interrupted" | "not_started";
        /** @description The completion of an attempt. */
        CompletionReport: {
            /** @description Why it failed, or was not started. */
            error?: string | null;
            /** @description The items that failed. The next attempt receives them as `retry_items`. */
            failed_items?: unknown[] | null;
            failure?: components["schemas"]["ReportedFailure"] | null;
            /** @description The lease token. */
            lease_token: string;
            /**
             * @description How it ended. A worker returns an attempt with `interrupted`, after which the task's `delivery` applies, or with
             *     `not_started`, after which it is queued again with a delay.
             */
            outcome: components["schemas"]["CompletionOutcome"];
            /** @description The result: any JSON, up to 16 KiB, or 160 KiB if a later step's matrix comes from it. */
            result?: unknown;
            /** @description The minimum delay before the next attempt: a duration such as `90s`, up to one day. */
            retry_after?: string | null;
        };
        /** @description A completion with files. The `filename` of each is its path among the attempt's artifacts. */
        CompletionWithFiles: {
            /** @description Other files. */
            artifact?: string[] | null;
            /** @description The first part: the JSON of a completion, with the outcome `succeeded` or `failed`. */
            completion: string;
            /** @description `JUnit` XML reports. */
            junit?: string[] | null;
        };
        /** @description Runs a container on a host that allows its image. */
        ContainerAction: {
            /** @description Glob patterns of the files to keep when the container ends, relative to the directory `ESCAPEMENT_OUTPUT_DIR`. */
            artifacts?: string[];
            /** @description The command and its arguments. Default: the image's. */
            command?: string[];
            /** @description The inputs of that step that are masked as credentials, besides those that a standard step declares. */
            credentials?: string[];
            /** @description Replaces the image's entry point, and with it the image's command. */
            entrypoint?: string[];
            /** @description Environment variables to set in addition to the scheduler's own. A value is a single line. */
            env?: {
                [key: string]: string;
            };
            /**
             * @description The image, written as in the host's allow list.
             * @example docker.io/library/alpine:3.20
             */
            image: string;
            /** @description The name or path of the program that runs `script`, and its arguments. The script's file is the last argument. */
            interpreter?: string[];
            /** @description The path or glob pattern of the container's `JUnit` XML reports, relative to the same directory. */
            junit?: string | null;
            /** @description The time between SIGTERM and SIGKILL, at most `1h`. Default: `2s` after a timeout, `10s` after a cancellation. */
            kill_grace?: string | null;
            kubernetes?: components["schemas"]["KubernetesJob"] | null;
            /** @description Its resource limits. */
            limits?: components["schemas"]["Limits"];
            /** @description Paths of the host that it sees, at most 64, each with `source`, `target` and optionally `read_only`. */
            mounts?: components["schemas"]["ContainerMount"][];
            /** @description Directories that come first in its `PATH`. A relative one is in the workspace. */
            path?: string[];
            /** @description When the image is downloaded. Default: `missing`. */
            pull?: components["schemas"]["ImagePull"];
            result?: components["schemas"]["ResultSource"] | null;
            /**
             * @description A script to run. It is not a template. Its first line or `interpreter` chooses what runs it. Default: `bash`,
             *     which stops at the first failure, and at a variable that nothing sets.
             */
            script?: string | null;
            /** @description The secrets that its artifacts may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused. */
            secrets_in_artifacts?: string[];
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "container";
            /**
             * @description The reusable step that its script comes from: a standard one, such as `ssh`, or the path of a file. A request
             *     may then leave `script` out. A built-in step cannot run in a container.
             */
            uses?: string | null;
            /** @description The inputs of that step. Responses have them in `env`, as `INPUT_NAME`. */
            with?: Record<string, unknown> | null;
        };
        /** @description A path of the host that a container sees. */
        ContainerMount: {
            /** @description Whether the container can only read it. Default: false. */
            read_only?: boolean;
            /** @description The absolute path on the host, which the host must allow. */
            source: string;
            /** @description The absolute path in the container. */
            target: string;
        };
        /** @description Counts of executions. */
        Counts: {
            /** @description The number of executions per status. */
            counts: {
                [key: string]: number;
            };
            /**
             * Format: int64
             * @description Median lateness of the last hour's fires, measured to `fired_at`; null without fires.
             */
            lateness_p50_ms: number | null;
            /**
             * Format: int64
             * @description The 99th percentile of that lateness.
             */
            lateness_p99_ms: number | null;
            /**
             * Format: int64
             * @description The number of pending timers; absent if there are none.
             */
            pending_timers?: number;
            /**
             * Format: int64
             * @description Executions that wait for a worker.
             */
            queue_depth: number;
            /**
             * Format: int64
             * @description Executions with an attempt running on a worker.
             */
            running: number;
            /** @description Workers that accept new work. */
            workers: number;
        };
        /** @description At the local times that match a cron expression. */
        CronTrigger: {
            business_days?: components["schemas"]["BusinessDays"] | null;
            /**
             * @description The local time at which a business date begins. An earlier occurrence works for the day before. Default: midnight.
             * @example 07:00
             */
            day_starts_at?: string | null;
            /** @description How daylight saving time changes are handled. */
            dst?: components["schemas"]["Dst"];
            /**
             * @description Five fields as in crontab, six with leading seconds, or a shorthand such as `@daily`. With
             *     `syntax` `quartz`, six or seven fields as in Quartz.
             * @example 0 2 * * 1-5
             */
            expression: string;
            /** @description Values for the task's parameters, in the runs that this trigger starts. */
            parameters?: Record<string, unknown> | null;
            /** @description The syntax of the expression. Default: `crontab`. */
            syntax?: components["schemas"]["Syntax"];
            /**
             * @description An IANA time zone. Default: UTC.
             * @example Europe/Berlin
             */
            timezone?: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "cron";
        };
        /** @description The result of retrying dead letters. */
        DeadLettersRetried: {
            /** @description The `cursor` for the next request; null if there are no more. */
            next_cursor: string | null;
            /** @description The executions that were not retried. */
            refused: components["schemas"]["NotRetried"][];
            /** @description The executions that were retried. */
            retried: string[];
        };
        /**
         * @description The kind of change to an occurrence.
         * @enum {string}
         */
        Deed: "skip" | "move" | "restore";
        /** @description The time of an execution from its scheduled time to its end, or until now. */
        DelayExplanation: {
            /** @description Its longest wait. */
            first_cause: string | null;
            /**
             * Format: int64
             * @description How long after its deadline it ended, or is still open.
             */
            past_deadline_ms: number | null;
            /** @description Its periods, which add up to the whole time. For a run, they are those of its critical path. */
            periods: components["schemas"]["DelayPeriod"][];
            /**
             * Format: int64
             * @description From its scheduled time to its first attempt; null if it has not started.
             */
            start_delay_ms: number | null;
            /** @description One sentence about its start and its deadline. */
            summary: string;
        };
        /** @description A time in which an execution did one thing. */
        DelayPeriod: {
            /** @description The same as text, after its step. */
            detail: string;
            /**
             * Format: int64
             * @description How long it lasted.
             */
            duration_ms: number;
            /** @description When it began. */
            from: string;
            /** @description Up to three executions that held what it waited for. */
            holders: string[];
            /** @description How long those took, and recent changes of the tasks and settings involved. */
            notes: string[];
            /**
             * @description `running`, or what it waited for, such as `pool`, `limit`, `rate`, `breaker`, `hosts_busy`, `approval`, `back_off`,
             *     `outage` or `unknown`. More may be added.
             */
            reason: string;
        };
        /** @description A delivery that keeps failing. */
        Delayed: {
            /** @description The error. */
            error: string;
            /** @description The start time. */
            since: string;
        };
        /**
         * @description What happens to an attempt whose worker is lost or whose outcome is unknown.
         * @enum {string}
         */
        Delivery: "at_least_once" | "at_most_once";
        /** @description The delivery state of a channel, an escalation step or a mail recipient. */
        Destination: {
            /**
             * Format: int64
             * @description The number of changes that were dropped because its outbox was full.
             */
            dropped: number;
            failing: components["schemas"]["Delayed"] | null;
            /**
             * @description Identifies it within the notification.
             * @example 0-slack
             */
            id: string;
            /** @description The address, if it is a mail recipient. */
            recipient: string | null;
            /**
             * Format: int32
             * @description 0 for the notification's channel, and from 1 the escalation step.
             */
            step: number;
            /** @description The type of its channel. */
            type: string;
            /**
             * Format: int64
             * @description The number of messages that are no longer retried and can be resent.
             */
            undelivered: number;
            /**
             * Format: int64
             * @description The number of changes that wait for delivery. One message may report several.
             */
            waiting: number;
        };
        /** @description A disabled user: their tasks do not run and their tokens are rejected. */
        DisabledUser: {
            /** @description When the user was disabled. */
            disabled_at: string;
            /** @description Who disabled the user. */
            disabled_by: string;
            /** @description The `sub` of their tokens. */
            subject: string;
        };
        /** @description A member's disk usage, in bytes. */
        Disk: {
            /**
             * Format: int64
             * @description Size of the event log.
             */
            event_log: number;
            /**
             * Format: int64
             * @description Free space; null if the operating system does not report it.
             */
            free: number | null;
            /**
             * Format: int64
             * @description Size of everything else in the data directory. Present if `workspaces` is.
             */
            other?: number;
            /**
             * Format: int64
             * @description Size of the captured output of attempts.
             */
            output: number;
            /**
             * Format: int64
             * @description Size of the Raft log.
             */
            raft_log: number;
            /**
             * Format: int64
             * @description Size of the read models.
             */
            read_models: number;
            /**
             * Format: int64
             * @description Size of the state snapshots.
             */
            snapshots: number;
            /**
             * Format: int64
             * @description Size of the workspaces of runs. Only in the response of `get_cluster_status`, and absent for a node of 0.4.0 or earlier.
             */
            workspaces?: number;
        };
        /** @description What happens to local times that a clock change skips or repeats. */
        Dst: {
            /** @description For local times that exist twice. */
            fold?: components["schemas"]["Fold"];
            /** @description For local times that do not exist. */
            gap?: components["schemas"]["Gap"];
        };
        /** @description Sends mail through the configured server. */
        EmailChannel: {
            /**
             * @description The recipients.
             * @example [
             *       "ops@example.com"
             *     ]
             */
            to: string[];
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "email";
        };
        /** @description An escalation step. */
        Escalation: {
            /**
             * @description The delay after the failure was notified.
             * @example 15m
             */
            after: string;
            /** @description Where the escalation is sent. */
            channel: components["schemas"]["Channel"];
        };
        /** @description An event, numbered within its tenant and linked by hash to the previous one. */
        Event: {
            /** @description The subject that caused the event. */
            actor: string;
            /** @description The leader's timestamp. */
            at: string;
            /**
             * Format: int32
             * @description Milliseconds by which the leader's clock was ahead of most nodes', negative if behind; absent if no
             *     offset was known.
             */
            clock_ahead_ms?: number | null;
            /** @description The request or execution that the event originates from. */
            correlation_id: string;
            /** @description The event's data. */
            data: unknown;
            /** @description The event's hash, in hexadecimal. */
            hash: string;
            /**
             * Format: int64
             * @description The index of the log entry that produced the event.
             */
            log_index: number;
            /** @description The hash of the previous event. */
            previous_hash: string;
            /**
             * Format: int64
             * @description The position in the tenant's hash chain, from 1.
             */
            seq: number;
            /** @description The tenant. */
            tenant: string;
            /** @description The event type. */
            type: string;
        };
        /** @description Publishes an event with the message as its payload, which triggers the tasks that listen for it. */
        EventChannel: {
            /** @description The event name. */
            event: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "event";
        };
        /** @description When an event with this name is published and its payload matches the filter. */
        EventTrigger: {
            /**
             * @description A CEL expression on `event.name`, `event.payload` and `event.at` that must be true. If a value is
             *     missing or has the wrong type, the event gives a failed execution.
             * @example event.payload.ref.startsWith('refs/tags/v')
             */
            expression?: string | null;
            /**
             * @description JSON Pointers into the payload, with the values that they must all equal. Default: every event
             *     with this name matches. A request may have an expression here, which is short for `expression`.
             * @example {
             *       "/branch": "main"
             *     }
             */
            filter?: {
                [key: string]: unknown;
            };
            /**
             * @description The event's name.
             * @example build.finished
             */
            name: string;
            /** @description Values for the task's parameters, in the runs that this trigger starts. */
            parameters?: Record<string, unknown> | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "event";
        };
        /** @description Reports on attempts, and a request for the next ones. */
        ExchangeRequest: {
            /** @description How long the lease lasts after each heartbeat, 1s to 1h. Default: `1m`. */
            lease?: string | null;
            /**
             * Format: int32
             * @description Maximum number of executions to lease, 0 to 100. Default: 0.
             */
            max?: number | null;
            /** @description Up to 1,000 reports. */
            reports?: components["schemas"]["AttemptReport"][] | null;
            /** @description How long to wait if the queue is empty, up to `1m`; only without `reports`. Default: no waiting. */
            wait?: string | null;
            /** @description Whether each leased job includes its whole `execution`, which is slower. Default: false. */
            with_execution?: boolean | null;
            /**
             * @description The worker's name, shown in attempts.
             * @example runner-7
             */
            worker: string;
        };
        /** @description The response to a worker's reports and its request for executions. */
        ExchangeResponse: {
            /** @description The leased jobs. */
            items: components["schemas"]["LeasedJob"][];
            /** @description The result of each report, in the order of the request. */
            reports: components["schemas"]["ReportResult"][];
        };
        /** @description An execution: one occurrence of a task with all of its attempts. */
        Execution: {
            /**
             * Format: int32
             * @description The number of its latest attempt; 0 before the first.
             */
            attempt: number;
            /** @description Its latest attempts, oldest first. */
            attempts: components["schemas"]["Attempt"][];
            /** @description The business date for which the run works, if its start has recorded one. Absent in steps and leases. */
            business_date?: string | null;
            /** @description The execution that it has called, if it is such a step. */
            called_execution_id?: string | null;
            /** @description The run whose step has called it. */
            calling_run_id?: string | null;
            /**
             * Format: int32
             * @description Milliseconds by which the leader's clock was ahead of most nodes' at the fire: by their clocks, it
             *     fired that much earlier. Negative if later; null if no offset was known.
             */
            clock_ahead_ms: number | null;
            /** @description The request that the execution originates from. */
            correlation_id: string;
            /** @description The end of the delay with which it was started. Absent in leases. */
            delayed_until?: string | null;
            /** @description If `task_name` is null: the name that the task had when it last ran, while that definition's event is retained. */
            deleted_task_name?: string | null;
            /**
             * Format: int64
             * @description Milliseconds from `started_at` to `finished_at`, without the time before a manual retry.
             */
            duration_ms?: number | null;
            /** @description Why its last attempt failed. */
            error: string | null;
            /**
             * @description Present and true if the run is extra, so that it counts for no verdict, join, wait, watermark or incident. Absent in steps
             *     and leases.
             */
            extra?: boolean;
            /** @description For a successful run of a workflow: its steps that failed with `allow_failure`. */
            failed_steps?: string[];
            /** @description The end time. */
            finished_at: string | null;
            /**
             * @description When the leader timestamped the fire to propose it. The commit follows after the commit latency
             *     (metric `escapement_commit_latency_seconds`). Null if the execution was skipped. For a lent occurrence it
             *     is the start on the host, or null if that is unknown.
             */
            fired_at: string | null;
            /** @description Its host: the one that a run on each host gave it, or else the agent of its latest attempt. */
            host?: string | null;
            /**
             * Format: uuid
             * @description The execution's id, which its target also receives as `Idempotency-Key`.
             */
            id: string;
            /** @description Whether it is the run of a workflow, whose steps `GET /api/runs/{id}` lists. */
            is_workflow: boolean;
            /** @description In the response to a start with options: whether it was already waiting with that key, so that no job was added. */
            joined?: boolean | null;
            /** @description The key with which it was started. Absent in leases. */
            key?: string | null;
            /**
             * Format: int64
             * @description Milliseconds from `scheduled_at` to `fired_at`. The leader's metric `escapement_lateness_seconds`
             *     measures up to the commit instead.
             */
            lateness_ms: number | null;
            /**
             * Format: int64
             * @description The index of the log entry that created the execution.
             */
            log_index: number;
            /** @description Its item of the step's matrix, with one value of each axis. */
            matrix: Record<string, unknown> | null;
            /** @description The member that its latest attempt got of each pool that has members. A step also uses those of its run. */
            members?: {
                [key: string]: string;
            };
            /** @description For a successful run: the pointers that parameters read from `/previous/result`, and that its result lacks. */
            missing_watermarks?: string[];
            /** @description The hosts to which `on` narrowed its start. Absent in steps and leases. */
            narrowed_to?: string[];
            /**
             * Format: int64
             * @description Its number among the runs of its task, from 1. Steps and skipped executions have none.
             */
            number?: number | null;
            /** @description Why it may run despite enforced calendars. Absent in leases. */
            override_calendar?: string | null;
            /** @description The values of its task's parameters. Those of a step are in the execution of its run. */
            parameters: Record<string, unknown> | null;
            /**
             * Format: int32
             * @description The priority, from 0 (lowest) to 9; null once the execution has ended.
             */
            priority: number | null;
            progress: components["schemas"]["Progress"] | null;
            /** @description Why the execution waited for an earlier one, or was skipped, cancelled, lost or abandoned. */
            reason: string | null;
            /** @description For a manual start with options, also for a date or in a rerun: who started, joined or last retried it. Absent in leases. */
            requesters?: string[];
            /** @description The result. */
            result: unknown;
            /** @description The items last reported as failed. They are passed to the next attempt. */
            retry_items: unknown[] | null;
            /** @description For a step of a task with `order: by_host`: the host on whose behalf it runs. `host` is where it runs. */
            rollout_host?: string | null;
            /**
             * Format: int32
             * @description The attempt of its workflow's run to which the step belongs, from 1.
             */
            round: number | null;
            /**
             * Format: uuid
             * @description The run that the execution belongs to: its own id, unless it follows other executions in their run.
             */
            run_id: string;
            /**
             * Format: double
             * @description While its program runs: the CPU time so far, from a sample that is a few seconds old. Absent in lists.
             */
            running_cpu_seconds?: number | null;
            /**
             * Format: int64
             * @description While its program runs: the memory of all its processes in that sample. Absent in lists.
             */
            running_memory_bytes?: number | null;
            /** @description The scheduled time. */
            scheduled_at: string;
            /** @description For a successful run of a workflow: its steps that were skipped. */
            skipped_steps?: string[];
            /**
             * Format: int64
             * @description Milliseconds from when it was due, which is after its delay, to `started_at`. Absent for steps and backfills.
             */
            start_delay_ms?: number | null;
            /**
             * @description When its first attempt started; for a workflow, that of its first step. An attempt that its host did not accept, or
             *     that its worker returned without running it, does not count.
             */
            started_at: string | null;
            /** @description The status. */
            status: components["schemas"]["Status"];
            /** @description The name of its step, if it is a step of a workflow. */
            step: string | null;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
            /** @description The task's current name; null if the task was deleted. */
            task_name: string | null;
            /**
             * Format: int32
             * @description The version of the definition that it runs.
             */
            task_version: number;
            /** @description The tenant. */
            tenant: string;
            /** @description The key of the timer that started it, if any. */
            timer_key?: string | null;
            /** @description Its title, if its task has `title`. */
            title?: string | null;
            /** @description What triggered the execution. */
            trigger: components["schemas"]["TriggeredBy"];
            /** @description What the execution is waiting for; null while it runs and once it has ended. */
            waiting_for: string | null;
            /** @description In the response to a start: what its requester should know, with the remedy. */
            warnings?: string[];
        };
        /** @description A change to a queued execution. */
        ExecutionChange: {
            /**
             * Format: int32
             * @description The priority, from 0 (lowest) to 9.
             */
            priority: number;
        };
        /** @description The executions that match a filter. */
        ExecutionCount: {
            /**
             * Format: int64
             * @description Their number.
             */
            count: number;
        };
        /** @description The options of a retry. */
        ExecutionRetry: {
            /** @description Whether it runs although its occurrence is done, resolved or under way. Default: false. */
            again?: boolean | null;
            /** @description Whether a workflow continues with the current definition of its task. Other retries always use it. Default: false. */
            latest?: boolean | null;
            /** @description The reason for running despite enforced calendars. It requires the role `admin`, and is recorded. */
            override_calendar?: string | null;
            /** @description Values that replace those of the job, by name. The others stay. */
            parameters?: Record<string, unknown> | null;
            /** @description Parameters whose values are removed. They get their defaults, if the task still declares them. */
            unset?: string[] | null;
        };
        /** @description An explanation of a task's schedule and state. */
        Explanation: {
            business_day?: components["schemas"]["BusinessDay"] | null;
            instant: components["schemas"]["Instant"] | null;
            /** @description The next fires, if nothing changes. A manual skip or move is mentioned in `note`. */
            next: components["schemas"]["Occurrence"][];
            /**
             * @description When it fires, in English.
             * @example at 02:00 from Monday to Friday, Berlin time; not on de-holidays
             */
            schedule: string;
            /** @description `active`, `paused`, `finished` or `deleted`. */
            state: string;
            /** @description The task. */
            task_id: string;
            /** @description The task's IANA time zone. */
            timezone: string;
            /** @description What the task is currently waiting for. */
            waits_for: components["schemas"]["Wait"][];
        };
        /** @description A failing task. */
        FailingTask: {
            /** @description Who acknowledged the incident, if anyone. */
            acknowledged_by: string | null;
            /** @description When the acknowledgement expires; null if it lasts until the task recovers. */
            acknowledged_until: string | null;
            /**
             * Format: int32
             * @description The number of consecutive failures.
             */
            failures: number;
            /** @description The start time. */
            since: string;
            /** @description The task. */
            task_id: string;
            /** @description The task's name, if it still exists. */
            task_name: string | null;
        };
        /** @description The class of an attempt's failure, as matched by a task's `retry.retry_on`. */
        Failure: {
            /**
             * @description `http_status`, `exit_code`, `signal`, `timeout`, `connection`, `other`, or `inputs` and `permanent`, which are never
             *     retried.
             */
            class: string;
            /**
             * Format: int32
             * @description The status, the exit code or the signal.
             */
            code: number | null;
        };
        /**
         * @description Executions of one step that failed in the same way: with the same error, and a last line of output that differs only in
         *     long numbers and in the host's name.
         */
        FailureCause: {
            /** @description The number of executions. */
            count: number;
            /** @description Their error. */
            error: string;
            /**
             * Format: uuid
             * @description The first of them.
             */
            execution_id: string;
            /** @description How the first attempt of that execution failed, if its error or its last line differs. */
            first_cause?: string | null;
            /** @description Present and true if the step, or one that called it, has `allow_failure`. Such failures are listed last. */
            is_allowed?: boolean;
            /** @description The last lines of the first. Only the output of a run's first 100 failures is read. */
            output: string[];
            /** @description Their hosts or matrix items, up to 100. */
            places: string[];
            /** @description The step, after those that called it, as in `build/compile`. Null if the task has no steps. */
            step: string | null;
            /** @description One line that names the step, the hosts or items, and the error. */
            summary: string;
        };
        /** @description Failures whose errors differ only in numbers and ids. */
        FailureGroup: {
            /** @description How many ended in each of 24 buckets. */
            buckets: number[];
            /** @description Selects them as the filter `cause`. */
            cause: string;
            /**
             * Format: int64
             * @description Their number.
             */
            count: number;
            /** @description The example's error. */
            error: string;
            /**
             * Format: uuid
             * @description The last one, as an example.
             */
            execution_id: string;
            /** @description When the first one ended. */
            first_at: string;
            /** @description When the last one ended. */
            last_at: string;
            /**
             * @description The main line of their errors, with `<*>` in place of numbers and ids. For a program, its last line on standard error
             *     follows, if the output can be read.
             */
            pattern: string;
            /** @description The last 40 lines of the example's output. Null if there are none, or if their node does not respond. */
            traceback: string | null;
        };
        /** @description The executions of a task that are `failed`, `timed_out` or `lost`, by cause. */
        FailureGroups: {
            /**
             * Format: int64
             * @description The length of a bucket.
             */
            bucket_ms: number;
            /** @description The start of every group's first bucket. */
            chart_from: string;
            /** @description Up to 50 groups, the largest first. */
            groups: components["schemas"]["FailureGroup"][];
            /**
             * Format: int64
             * @description How many are in none of the groups.
             */
            other: number;
            /**
             * Format: int64
             * @description Their number.
             */
            total: number;
        };
        /** @description A validation error for one field. */
        FieldError: {
            /** @description What is wrong and what is allowed. */
            detail: string;
            /** @description A JSON Pointer to the field, or `?` and the name of a query parameter. */
            pointer: string;
        };
        /** @description Statistics for a set of executions. */
        Figures: {
            /** @description The number of executions per status. Zero counts are omitted. */
            counts: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description Total CPU time of all attempts' programs; null if no program ran.
             */
            cpu_seconds: number | null;
            duration_ms: components["schemas"]["Spread"] | null;
            /**
             * Format: int64
             * @description The number of executions.
             */
            executions: number;
            lateness_ms: components["schemas"]["Spread"] | null;
            /**
             * Format: int64
             * @description The highest peak memory of any program; null if no program ran.
             */
            peak_memory_bytes: number | null;
            /**
             * Format: int64
             * @description Attempts after the first ones.
             */
            retries: number;
            /**
             * Format: int64
             * @description The number of executions that succeeded after a retry.
             */
            saved_by_retries: number;
            start_delay_ms?: components["schemas"]["Spread"] | null;
            /**
             * Format: double
             * @description Successes divided by successes plus permanent failures, from 0 to 1; null if there are neither.
             */
            success_rate: number | null;
        };
        /** @description The number of occurrences per status. */
        FireTotals: {
            /** Format: int64 */
            delayed_by_overlap: number;
            /** Format: int64 */
            late: number;
            /** Format: int64 */
            missed: number;
            /** Format: int64 */
            on_time: number;
            /** Format: int64 */
            pending: number;
            /** Format: int64 */
            skipped: number;
            /** Format: int64 */
            unexpected: number;
        };
        /** @description Upcoming fires. */
        Fires: {
            /** @description The fire times, in order. */
            fires: string[];
            /** @description The same times in that time zone. */
            occurrences: components["schemas"]["Occurrence"][];
            /** @description The task's IANA time zone. */
            timezone: string;
        };
        /** @description A test case that was flaky at least once. */
        FlakyTest: {
            /** @description How often it failed in the end. */
            failed: number;
            /** @description How often it failed and then passed: on a retry, or in a later run if it keeps changing. */
            flaky: number;
            /** @description Its name after those of its suites, which identifies it in its step and matrix item. */
            full_name?: string;
            /**
             * Format: uuid
             * @description The execution in which it was last flaky.
             */
            last_execution_id: string;
            /** @description The scheduled time of that execution, or of its run. */
            last_flaky_at: string;
            /** @description Why it failed there. */
            message: string | null;
            /** @description `classname::name` from the report. */
            name: string;
            /** @description The number of executions, steps and matrix items that ran it. */
            results: number;
        };
        /** @description The flaky test cases of a task's latest executions. */
        FlakyTests: {
            /** @description The number of executions with test results that were read. */
            executions: number;
            /** @description The flakiest cases, in descending order. */
            items: components["schemas"]["FlakyTest"][];
            /** @description Why the results may be incomplete. */
            problems: string[];
            /** @description The number of all flaky cases, including those beyond `limit`. */
            total: number;
        };
        /**
         * @description What happens to a local time that a clock change repeats.
         * @enum {string}
         */
        Fold: "cron" | "first" | "second" | "both";
        /**
         * @deprecated
         * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
         */
        FormerCompletion: {
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            error?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            failed_items?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            failure?: {
                /**
                 * @deprecated
                 * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
                 */
                class?: unknown;
                /**
                 * @deprecated
                 * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
                 */
                code?: unknown;
            };
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            lease_token?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            outcome?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            result?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            retry_after?: unknown;
        };
        /** @description The result of a search for a start. */
        FoundStart: {
            /** @description Whether the result is final. False without a `next_cursor` means that events of the range may have been pruned. */
            certain: boolean;
            /** @description The execution that it became or joined, which may have been pruned since. For a bulk start, the first. */
            execution_id: string | null;
            /** @description Continues an unfinished search. */
            next_cursor: string | null;
        };
        /**
         * @description What happens to a local time that a clock change skips.
         * @enum {string}
         */
        Gap: "cron" | "skip" | "shift";
        /** @description A role on the tasks that have certain labels. */
        Grant: {
            /** @description The role applies to the tasks that have all of these labels. */
            labels: {
                [key: string]: string;
            };
            /** @description The name, from the path. */
            name: string;
            /** @description The role. */
            role: string;
            /** @description A user's `sub`, `key:NAME` for an API key, or `group:NAME` for a group of the identity provider. */
            subject: string;
            /** @description When it was last changed. */
            updated_at: string;
            /** @description Who did it. */
            updated_by: string;
        };
        /** @description A node's health. */
        Health: {
            /** @description `ok` or `ready`. */
            status: string;
        };
        /** @description A heartbeat. */
        Heartbeat: {
            /** @description The lease token. */
            lease_token: string;
        };
        /** @description An attempt held by a worker. */
        Held: {
            /** @description The execution. */
            execution_id: string;
            /** @description The task. */
            task_id: string;
        };
        /** @description An execution that holds, or waits for, a share of a pool or limit. */
        Holder: {
            /**
             * Format: uuid
             * @description The execution.
             */
            execution_id: string;
            /**
             * Format: int32
             * @description The size of the share.
             */
            share: number;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
        };
        /** @description A URL at which another system publishes events with its webhooks. */
        Hook: {
            /**
             * Format: int64
             * @description How many events it has published.
             */
            deliveries: number;
            /** @description The name of the published event. `{type}` in it stands for the sender's event type. */
            event: string;
            /** @description When it published the latest. */
            last_delivery_at: string | null;
            /** @description The name, from the path. */
            name: string;
            /** @description Why the hook cannot accept deliveries; null if it can. */
            problem: string | null;
            /** @description `***`, or the reference `{{secrets.NAME}}`; null for `none`. */
            secret: string | null;
            /** @description A JSON Pointer to the field of the body that names the person who caused a delivery. */
            sender?: string | null;
            /** @description The subjects of those names. */
            subjects?: {
                [key: string]: string;
            };
            /** @description The sender's event types that are published; all if empty. */
            types: string[];
            /** @description When it was last changed. */
            updated_at: string;
            /** @description Who changed it. */
            updated_by: string;
            /** @description The URL for the sender. It is a credential, so it is null unless the caller may change hooks. */
            url: string | null;
            /** @description How the sender is authenticated: `github`, `gitlab`, `bitbucket`, `slack`, `stripe`, `standard` or `none`. */
            verify: string;
            /**
             * Format: int32
             * @description Counts its changes, from 1.
             */
            version: number;
        };
        /** @description The definition of a hook. */
        HookDefinition: {
            /**
             * @description The name of the published event. `{type}` in it stands for the sender's event type.
             * @example github.{type}
             */
            event: string;
            /** @description The secret that the sender has, or `{{secrets.NAME}}`. If omitted or `***`, the stored one is kept. */
            secret?: string | null;
            /**
             * @description A JSON Pointer to the field of the body that names the person who caused a delivery. That person counts as a
             *     requester of its runs.
             * @example /sender/login
             */
            sender?: string | null;
            /** @description The subjects of those names. Any other name is its own subject. */
            subjects?: {
                [key: string]: string;
            };
            /** @description The sender's event types to publish; others are ignored. If empty, all except GitHub's `ping`. */
            types?: string[];
            /**
             * @description How the sender is authenticated: `github`, `gitlab`, `bitbucket`, `slack`, `stripe`, `standard` (Standard Webhooks), or
             *     `none` for the URL alone.
             * @example github
             */
            verify: string;
        };
        /** @description The result of a delivery to a hook. */
        HookDelivery: {
            /** @description An explanation, for the sender's log. */
            detail: string;
            event: components["schemas"]["Published"] | null;
            /**
             * Format: uuid
             * @description The id of the event; for a duplicate, that of the first delivery.
             */
            event_id: string | null;
            /** @description JSON Pointers to the parts of the body that the payload has; null unless the body was reduced. */
            kept: string[] | null;
            /** @description `published`, `duplicate` or `ignored`. */
            status: string;
        };
        /**
         * @description The order in which the hosts of a workflow go through its steps.
         * @enum {string}
         */
        HostOrder: "by_step" | "by_host";
        /** @description Calls a URL. */
        HttpAction: {
            /**
             * @description The start of the URL, such as `{{secrets.server}}`. A value without an `enum` can stand here only if the call sends
             *     no credentials.
             */
            base_url?: string | null;
            /**
             * @description Any JSON; no body is sent if it is null. A string is sent as it is written, and must be JSON text
             *     unless the `Content-Type` header names another type.
             */
            body?: unknown;
            /** @description What ends an attempt. Default: `response`. */
            completion?: components["schemas"]["Completion"] | components["schemas"]["FormerCompletion"];
            /** @description Headers to send in addition to the scheduler's own. */
            headers?: {
                [key: string]: string;
            };
            /**
             * @description With the completion `callback`: the attempt times out if the target sends no heartbeat or progress
             *     for this long. Default: the attempt's timeout.
             * @example 1m
             */
            heartbeat_timeout?: string | null;
            /** @description Whether the target delivers a `JUnit` XML report: as its response, or with its callback. Default: false. */
            junit?: boolean;
            /** @description The HTTP method. Default: `POST`. */
            method?: string;
            /** @description The secrets that the files that the target uploads may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused. */
            secrets_in_artifacts?: string[];
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "http";
            /**
             * @description An absolute http or https URL, or the path that follows `base_url`.
             * @example https://runner.example/suites/7
             */
            url: string;
        };
        /**
         * @description What happens to an execution whose host is offline, drained or unknown.
         * @enum {string}
         */
        IfOffline: "wait" | "skip" | "fail";
        /**
         * @description What to do with a time that has already passed.
         * @enum {string}
         */
        IfPast: "refuse" | "run";
        /**
         * @description When a container's image is downloaded.
         * @enum {string}
         */
        ImagePull: "missing" | "always" | "never";
        /** @description One step of an import. */
        ImportStep: {
            /**
             * @description Keeps the work that was due or under way since the export, although the original may have done it. Send the
             *     same value with each step.
             */
            again?: boolean | null;
            /**
             * Format: int64
             * @description The epoch from the response to the first step. The first step has none.
             */
            epoch?: number | null;
            /** @description The decrypted content of the export's next frame, in Base64. */
            step: string;
        };
        /** @description An incident that is not resolved. */
        Incident: {
            /** @description Who acknowledged it, if anyone. */
            acknowledged_by: string | null;
            /** @description When the acknowledgement expires; null if it lasts until the incident is resolved. */
            acknowledged_until: string | null;
            /**
             * Format: int32
             * @description How often the problem has occurred.
             */
            count: number;
            /**
             * Format: int32
             * @description The last escalation step that it has reached; 0 if none.
             */
            escalation_step: number;
            /**
             * @description The type of its latest event.
             * @example TaskFailed
             */
            event: string;
            /** @description The execution of its latest event. */
            execution_id: string | null;
            /**
             * @description `failure`, `missed`, `late`, `overdue`, `alert`, `breaker`, `queue`, `destination`, `agent`, `unreachable`, `duplicate`,
             *     `blocked`, `shard`, `memory` or `declined`.
             * @example failure
             */
            kind: string;
            /**
             * Format: int64
             * @description Its number within the notification.
             */
            number: number;
            /** @description The reason of its latest event; may be empty. */
            reason: string;
            /** @description When it was first reported; null if it has not been, for example below `after_failures`. */
            reported_at: string | null;
            /** @description When the problem began. */
            since: string;
            /**
             * @description `open` or `acknowledged`.
             * @example open
             */
            state: string;
            /** @description The name of the task, alert rule, breaker target, queue, agent or notification. */
            subject: string;
            /** @description The task, if it is about one. */
            task_id: string | null;
        };
        /** @description An event and its inclusion path in the Merkle tree (RFC 6962) over the events `first` to `last`. */
        InclusionPath: {
            /**
             * @description For the decision on an approval: the definition, parameters and artifacts that have the digests in the event. Absent
             *     if the node cannot find them.
             */
            approval?: Record<string, unknown> | null;
            /**
             * Format: int64
             * @description The `seq` of the tree's first leaf, which is the oldest event that the node retains.
             */
            first: number;
            /**
             * Format: int64
             * @description The `seq` of the tree's last leaf.
             */
            last: number;
            /** @description The sibling hashes on the path to the root, bottom up, in hexadecimal. */
            path: string[];
            /** @description The event as it is stored, in base64. */
            record: string;
        };
        /** @description What happened to a task at a given time, and why. */
        Instant: {
            /** @description The time. */
            at: string;
            /** @description The execution that was created or skipped. */
            execution_id: string | null;
            /** @description The execution's status. */
            execution_status: string | null;
            /** @description A human-readable explanation. */
            explanation: string;
            /**
             * Format: int64
             * @description Milliseconds from the scheduled time to that timestamp, if the occurrence fired.
             */
            lateness_ms: number | null;
            /** @description The local time. */
            local: string;
            /**
             * Format: int64
             * @description The index of the log entry that settled the occurrence.
             */
            log_index: number | null;
            /** @description The original time of an occurrence that was manually moved to this time. */
            moved_from: string | null;
            /** @description A reason code, if there is one. */
            reason: string | null;
            /** @description The leader's timestamp on the log entry that settled the occurrence. */
            settled_at: string | null;
            /**
             * @description `on_time`, `late`, `delayed_by_overlap`, `skipped`, `missed`, `pending`, `unexpected`, or
             *     `not_an_instant` if the task has no occurrence at this time.
             */
            status: string;
        };
        /** @description At a fixed interval, counted from an anchor. */
        IntervalTrigger: {
            /** @description Any one time of the series. Default: the task's creation time. */
            anchor?: string | null;
            /**
             * @description A duration of at least a second.
             * @example 15m
             */
            every: string;
            /** @description Values for the task's parameters, in the runs that this trigger starts. */
            parameters?: Record<string, unknown> | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "interval";
        };
        /** @description The token for which a link was exchanged. */
        InvitationToken: {
            /** @description When the token expires. */
            expires_at: string;
            /** @description The user's tenant. */
            tenant: string;
            /** @description The token, to be sent as `Authorization: Bearer …`. */
            token: string;
            /** @description The user's name. */
            user: string;
        };
        /** @description A user who was invited. */
        InvitedUser: {
            /** @description When their access ends. */
            expires_at: string;
            /** @description Their groups. */
            groups: string[];
            /** @description When they were last invited. */
            invited_at: string;
            /** @description Who invited them then. */
            invited_by: string;
            /** @description When their link expires; null if they have none that works. */
            link_expires_at: string | null;
            /** @description The `sub` of their tokens. */
            name: string;
            /** @description Their roles. */
            roles: string[];
            /** @description When they last used a link; null if they have not accepted this invitation. */
            signed_in_at: string | null;
            /**
             * @description `invited` until they use their link, and then `active`. Otherwise it says why they have no access: `disabled`,
             *     `revoked`, `expired`, `unconfirmed` after a restore or an import, or `lapsed` if their link has ended unused.
             * @example active
             */
            state: string;
        };
        /**
         * @description What the outcomes of a join must have in common.
         * @enum {string}
         */
        JoinKey: "date" | "order";
        /** @description A join token, without its secret. */
        JoinToken: {
            /** @description When it expires. */
            expires_at: string;
            /** @description Its public identifier. */
            id: string;
            /** @description The labels of the agents that join with it. */
            labels: {
                [key: string]: string;
            };
            /** @description The names that they may have; empty if it fixes none. */
            names: string[];
            /**
             * Format: int32
             * @description How many more agents may join with it.
             */
            uses: number;
        };
        /** @description A registered agent. */
        JoinedAgent: {
            /** @description Its name. */
            name: string;
            /** @description The tenant of its join token. */
            tenant: string;
        };
        /** @description The suspended API keys and invited users to confirm. */
        KeysToConfirm: {
            /**
             * @description The names of the keys.
             * @example [
             *       "ci"
             *     ]
             */
            names: string[];
            /**
             * @description The names of the users.
             * @example [
             *       "ada"
             *     ]
             */
            users?: string[];
        };
        /**
         * @description The kind of work that a task does.
         * @enum {string}
         */
        Kind: "test_execution" | "maintenance" | "report" | "alert" | "generic";
        /** @description How an agent with a `[kubernetes]` section runs a container as a Job. */
        KubernetesJob: {
            /** @description The Job's namespace. Default: the agent's first. */
            namespace?: string | null;
            /** @description The `requests` and `limits` of the container, as in Kubernetes. */
            resources?: unknown;
            /** @description A Pod template, with `metadata` and `spec`. The action fills in its first container. */
            template?: unknown;
        };
        /** @description The execution of a task that ended last. */
        LastExecution: {
            /** @description The end time. */
            finished_at: string;
            /**
             * Format: uuid
             * @description The execution's id.
             */
            id: string;
            /** @description The scheduled time. */
            scheduled_at: string;
            /** @description The outcome. */
            status: components["schemas"]["Status"];
            /** @description What a successful run left undone, such as `skipped step: approve`. Only reads with `Prefer: step-summary` have it. */
            step_summary?: string;
        };
        /** @description The response to a heartbeat. */
        LeaseExtension: {
            /** @description Whether the attempt was cancelled and should stop. */
            cancel: boolean;
            /**
             * Format: int64
             * @description The lease duration in milliseconds from when the heartbeat was sent.
             */
            lease_ms: number;
            /** @description When the lease now expires, by the cluster's clock. */
            lease_until: string;
        };
        /** @description A worker's request to lease executions from a queue. */
        LeaseRequest: {
            /** @description How long the lease lasts after each heartbeat, 1s to 1h. Default: `1m`. */
            lease?: string | null;
            /**
             * Format: int32
             * @description Maximum number of executions, 1 to 100. Default: 1.
             */
            max?: number | null;
            /**
             * @description How long to wait if the queue is empty, up to `1m`. Default: no waiting.
             * @example 20s
             */
            wait?: string | null;
            /**
             * @description The worker's name, shown in attempts.
             * @example runner-7
             */
            worker: string;
        };
        /** @description An execution leased to a worker. */
        Leased: components["schemas"]["Execution"] & {
            /**
             * @description The parameters that are not merely defaults, and that its task still declares. A worker that does not know one of them
             *     hands the job back. Absent if there are none.
             */
            explicit_parameters?: string[];
            /** @description The headers of its start, or of its run. Absent if there are none. */
            headers?: {
                [key: string]: string;
            };
            /**
             * Format: int64
             * @description The lease duration in milliseconds from the time of this response, for workers that do not trust their
             *     clock.
             */
            lease_ms: number;
            /** @description Proves that the worker holds the attempt. Send it with every request about the attempt. */
            lease_token: string;
            /** @description When the lease expires without a heartbeat, by the cluster's clock. */
            lease_until: string;
            /** @description The task's payload for the worker. */
            payload: unknown;
            /** @description The attempt's W3C trace context, to use as the parent of the worker's spans. */
            traceparent: string;
        };
        /** @description A lease with only the fields that a worker needs. They mean the same as those of `Leased`. */
        LeasedJob: {
            /** Format: int32 */
            attempt: number;
            execution?: components["schemas"]["Execution"] | null;
            /**
             * @description The parameters that are not merely defaults, and that its task still declares. A worker that does not know one of them
             *     hands the job back. Absent if there are none.
             */
            explicit_parameters?: string[];
            /** @description The headers of its start, or of its run. Absent if there are none. */
            headers?: {
                [key: string]: string;
            };
            id: string;
            /** Format: int64 */
            lease_ms: number;
            lease_token: string;
            lease_until: string;
            parameters: Record<string, unknown> | null;
            payload: unknown;
            retry_items: unknown[] | null;
            scheduled_at: string;
            task_id: string;
            task_name: string | null;
            timer_key: string | null;
            traceparent: string;
        };
        /** @description The occurrences of a task on one date. */
        LedgerDay: {
            /** @description Their number for each verdict that occurs. */
            counts: {
                [key: string]: number;
            };
            /** @description The date in the time zone of the task's schedule. */
            date: string;
            /** @description The worst verdict among them. */
            verdict: string;
        };
        /** @description The scheduled tasks that need attention. */
        LedgerHealth: {
            /** @description Whether there may be more tasks than are listed. */
            is_partial: boolean;
            /** @description For each task, an occurrence that is still pending after its deadline, or that has succeeded late within the last day. */
            late: components["schemas"]["LedgerItem"][];
            /**
             * @description For each other task, its latest occurrence of the last 7 days that is missing. For a task that is due more than four times a day,
             *     only the last day counts.
             */
            missing?: components["schemas"]["LedgerItem"][] | null;
            /** @description For each task that has not succeeded since, its newest open occurrence that failed or is missing. */
            unhealthy: components["schemas"]["LedgerItem"][];
        };
        /** @description A due occurrence and its verdict. */
        LedgerItem: {
            /** @description The date in the time zone of the task's schedule. */
            date: string;
            /** @description Its deadline, if it has `expected_end`. */
            deadline?: string | null;
            /** @description The execution that succeeded, or else the latest one. It may have been pruned. */
            execution_id: string | null;
            /**
             * @description When it will have succeeded if everything takes its usual time. Only a pending occurrence of the next 24 hours has it, and
             *     only if its task has a deadline, a successor or a dependency by date.
             */
            expected_end?: string | null;
            /** @description Whether it affects health and exit codes: it failed or is missing, except for an overlap without a deadline. */
            is_problem: boolean;
            /** @description The reason in a sentence; null if it is done or pending. */
            reason: string | null;
            /** @description The scheduled time. */
            scheduled_at: string;
            /** @description The task. */
            task_id: string;
            /** @description The task's latest name. */
            task_name: string;
            /** @description `done`, `late`, `failed`, `missing`, `excused`, `resolved` or `pending`. */
            verdict: string;
        };
        /** @description A page of occurrences, with the totals of the whole range. */
        LedgerPage: {
            /** @description The time as of which the verdicts hold. */
            as_of: string;
            /** @description The first date. */
            from: string;
            /** @description The listed occurrences, oldest first. A task that is due more than 24 times a day lists only its latest exceptions. */
            items: components["schemas"]["LedgerItem"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor: string | null;
            /** @description The tasks that have occurrences, by name. Empty after the first page. */
            tasks: components["schemas"]["LedgerTask"][];
            /** @description The last date. */
            to: string;
            /** @description All occurrences of the selected tasks and dates, whatever `verdict` selects. */
            totals: components["schemas"]["LedgerTotals"];
        };
        /** @description The occurrences of one task, counted by date. */
        LedgerTask: {
            /** @description The dates on which it has occurrences, in order. */
            days: components["schemas"]["LedgerDay"][];
            /** @description Whether it was deleted. */
            is_deleted: boolean;
            /** @description The task. */
            task_id: string;
            /** @description Its latest name. */
            task_name: string;
            /** @description All of its occurrences in the range. */
            totals: components["schemas"]["LedgerTotals"];
        };
        /** @description The number of occurrences with each verdict. */
        LedgerTotals: {
            /** Format: int64 */
            done: number;
            /**
             * Format: int64
             * @description All but the pending ones.
             */
            due: number;
            /** Format: int64 */
            excused: number;
            /** Format: int64 */
            failed: number;
            /** Format: int64 */
            late: number;
            /** Format: int64 */
            missing: number;
            /** Format: int64 */
            pending: number;
            /**
             * Format: int64
             * @description The failed and missing ones, except for overlaps without a deadline.
             */
            problems: number;
            /** Format: int64 */
            resolved: number;
        };
        /** @description An occurrence that a backfill does not run. */
        LeftOutOccurrence: {
            /** @description Its business date. */
            date: string;
            /** @description `done`, `resolved`, `under_way`, `coming` if its schedule will still run it, or `unknown` if its history is gone. */
            reason: string;
            /** @description Its scheduled time. */
            scheduled_at: string;
        };
        /** @description The work of an imported task that the original may have done since the export. */
        LeftOutWork: {
            /** @description The number of its executions and steps that have ended as lost. */
            executions: number;
            /** @description Its occurrences from this time until the import are recorded as missed. */
            missed_since?: string | null;
            /** @description The task's name. */
            task: string;
            /** @description The number of its timers that are recorded as skipped. */
            timers: number;
        };
        /** @description A legal hold. */
        LegalHold: {
            /** @description The name, from the path. */
            name: string;
            /** @description When the hold was placed. */
            placed_at: string;
            /** @description Who placed the hold. */
            placed_by: string;
            /** @description A human-readable reason. */
            reason: string;
            /**
             * Format: uuid
             * @description The task whose history is retained; null if the hold covers the whole tenant.
             */
            task_id: string | null;
            /** @description The task's name, if it still exists. */
            task_name: string | null;
        };
        /** @description A limit on the concurrency and rate of executions for a label, a queue or the whole tenant. */
        Limit: {
            /** @description The kind of limit, from the path. */
            kind: components["schemas"]["LimitKind"];
            /**
             * Format: int32
             * @description Maximum concurrent executions; 1000000 if only a rate was set.
             * @example 5
             */
            max_concurrent: number;
            /**
             * @description The label (`name=value`), queue or tenant, from the path.
             * @example team=qa
             */
            name: string;
            /**
             * @description How many attempts may start within any period; absent without a rate.
             * @example 100/s
             */
            rate?: string | null;
            /**
             * Format: int64
             * @description The number of running executions.
             */
            running: number;
            /** @description The running executions; at most 100 are listed. */
            running_by: components["schemas"]["Holder"][];
            /** @description Time of the last change. */
            updated_at: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each change.
             */
            version: number;
            /** @description The number of waiting executions that the limit applies to. */
            waiting: number;
            /** @description The waiting executions in queue order; at most 100 are listed. */
            waiting_by: components["schemas"]["Holder"][];
        };
        /** @description The concurrency and the rate of a limit. A request needs at least one of them. */
        LimitCapacity: {
            /**
             * Format: int32
             * @description Maximum concurrent executions. Default with a `rate`: 1000000.
             * @example 5
             */
            max_concurrent?: number;
            /**
             * @description How many attempts may start within any period, such as `100/s` or `5/10m`.
             * @example 100/s
             */
            rate?: string | null;
            /** @description The running executions; at most 100 are listed. */
            running_by?: components["schemas"]["Holder"][];
            /** @description The waiting executions in queue order; at most 100 are listed. */
            waiting_by?: components["schemas"]["Holder"][];
        };
        /**
         * @description What a limit applies to.
         * @enum {string}
         */
        LimitKind: "label" | "queue" | "tenant";
        /** @description A program's resource limits; null means the node's default. */
        Limits: {
            /** @description CPU time. */
            cpu_time?: string | null;
            /**
             * Format: double
             * @description The processors that a container may keep busy, such as `0.5` or `2`.
             */
            cpus?: number | null;
            /**
             * Format: int64
             * @description Memory in bytes, for all its processes together. A request may have a size such as `512MiB`.
             */
            memory?: number | null;
            /**
             * Format: int64
             * @description Open file descriptors.
             */
            open_files?: number | null;
            /**
             * Format: int64
             * @description Bytes of output that are stored, at most `execution.output_bytes_max`.
             */
            output?: number | null;
            /**
             * Format: int64
             * @description Concurrent processes and threads of its user, including those of other attempts. Not allowed for
             *     root.
             */
            processes?: number | null;
        };
        /** @description The link to use. */
        LinkToAccept: {
            /** @description The part of the link after its last `/`. */
            secret: string;
        };
        /** @description A page of a list. */
        List_Agent: {
            /** @description The items on this page. */
            items: {
                /** @description Those of its attempts that belong to the caller's tenant. */
                attempts: components["schemas"]["AgentAttempt"][];
                /** @description When it last went online or offline. */
                changed_at: string;
                /** @description Its condition. */
                condition: components["schemas"]["AgentCondition"];
                /**
                 * Format: int64
                 * @description The free space on the disk of its data directory. Absent without a recent sample.
                 */
                disk_free_bytes?: number | null;
                /** @description Why it is drained. */
                drain_reason?: string | null;
                /** @description When its drain ends automatically. */
                drained_until?: string | null;
                /** @description What it reports about itself. Facts never make a selector match. */
                facts: {
                    [key: string]: string;
                };
                /** @description Whether it makes HTTP calls. */
                http: boolean;
                /** @description The container images that it allows. */
                images: string[];
                /** @description When it joined. */
                joined_at: string;
                /** @description Its labels, which `hosts.match` selects. */
                labels: {
                    [key: string]: string;
                };
                last_result: components["schemas"]["AgentResult"] | null;
                /**
                 * Format: double
                 * @description Its load average of the last minute, divided by its processors. Absent without a recent sample.
                 */
                load?: number | null;
                /**
                 * Format: int64
                 * @description Its available memory. Absent without a recent sample.
                 */
                memory_free_bytes?: number | null;
                /** @description Its name; `node-ID` for a node. */
                name: string;
                /** @description Whether it is a node. A node serves every tenant, and cannot be changed here. */
                node: boolean;
                /** @description Whether the leader receives its heartbeats, whatever its condition. */
                online: boolean;
                /** @description Its problems, each with a description: `blocked` and `unresponsive`, which keep work from it, and `duplicated`. */
                problems: {
                    [key: string]: string;
                };
                /** @description The programs that it allows; null for any. */
                programs: string[] | null;
                /**
                 * Format: int32
                 * @description The number of attempts that it holds.
                 */
                running: number;
                /**
                 * Format: int32
                 * @description Maximum concurrent attempts; 0 while it is stopped.
                 */
                slots: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /**
         * @deprecated
         * @description `AgentInputs` without its links.
         */
        List_AgentInput: {
            /** @description The files. */
            items: {
                /** @description Whether it is executable. */
                executable: boolean;
                /** @description Whether the program starts without it if it is unavailable. */
                optional: boolean;
                /** @description Its path below `ESCAPEMENT_ARTIFACTS`. */
                path: string;
            }[];
            /** @description Always null. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Alert: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: double
                 * @description For `result`: a larger number raises the alert. Without `above` and `below`, an unusual one does.
                 */
                above?: number | null;
                /**
                 * Format: int32
                 * @description The minimum number of executions for the rule to apply.
                 */
                at_least: number;
                /**
                 * Format: double
                 * @description For `result`: a smaller number raises the alert.
                 */
                below?: number | null;
                /** @description The monitored metric. */
                figure: string;
                /** @description The threshold; null if the rule alerts on unusual values. */
                limit: unknown;
                /** @description The name. */
                name: string;
                /** @description The evaluation window; `0s` for `result`. */
                over: string;
                /** @description For `result`, where it is required: a JSON Pointer to the number, such as `/bytes`. */
                pointer?: string | null;
                /** @description The monitored queue, if any. */
                queue: string | null;
                /** @description The active alerts. */
                raised: components["schemas"]["RaisedAlert"][];
                /** @description For `duration`: judges each run instead of the median. A run that is unusually short for its task raises the alert. */
                short?: boolean | null;
                /** @description For `result`: results from before this time are not compared with, which accepts a new level. */
                since?: string | null;
                /**
                 * Format: int32
                 * @description The multiple of the usual spread that counts as unusual.
                 */
                spreads: number;
                /** @description For `result`: the step of a workflow that returns the number. */
                step?: string | null;
                tasks: components["schemas"]["TaskScope"];
                /** @description Time of the last change. */
                updated_at: string;
                /** @description The subject that made the last change. */
                updated_by: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each change.
                 */
                version: number;
                /**
                 * @description For `duration` with a `limit`, and `result` with `above` or `below`: a trend that will cross the limit within this
                 *     time raises the alert too.
                 */
                within?: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_ApiKey: {
            /** @description The items on this page. */
            items: {
                /** @description The operation ids to which it is limited. */
                calls: string[];
                /** @description When the key was created. */
                created_at: string;
                /** @description Who created the key. */
                created_by: string;
                /** @description When the key expires; null if it is valid until revoked. */
                expires_at: string | null;
                /** @description The host labels to which it is limited; omitted if there are none. */
                host_labels?: {
                    [key: string]: string;
                };
                /** @description The labels to which it is limited. */
                labels: {
                    [key: string]: string;
                };
                /** @description When the key was last used, to the hour. */
                last_used_at: string | null;
                /** @description The name. */
                name: string;
                /** @description When its previous secret ends or has ended; omitted if the rotation had no overlap. */
                overlap_until?: string | null;
                /** @description The queues to which it is limited. */
                queues: string[];
                /** @description The key's roles. */
                roles: string[];
                /** @description When the key last got a new secret; omitted if it never did. */
                rotated_at?: string | null;
                /** @description Who rotated it then. */
                rotated_by?: string | null;
                /** @description The disabled users with whom it is suspended; omitted if there are none. */
                suspended_with?: string[];
                /** @description Whether it is suspended until it is confirmed, because its tenant was restored or imported; omitted if not. */
                unconfirmed?: boolean;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Approval: {
            /** @description The items on this page. */
            items: {
                /**
                 * @description The artifacts of the steps before it and of their calls, ordered by step, item and path. Those of called tasks that
                 *     you may not read are left out, but the digest covers them.
                 */
                artifacts: components["schemas"]["ApprovalArtifact"][];
                /** @description The approval's own parameters, each as its JSON Schema. A grant gives their values in `parameters`. */
                asks_for?: {
                    [key: string]: Record<string, unknown>;
                };
                /** @description The step's description, if it has one. */
                description?: string | null;
                /** @description One digest of the definition, the parameters and the artifacts. Send it with the decision. */
                digest: string;
                /** @description The digests that `digest` is computed from. */
                digests: components["schemas"]["ApprovalDigests"];
                /** @description When it times out; null if it waits indefinitely. */
                expires_at: string | null;
                /**
                 * Format: uuid
                 * @description The step's execution.
                 */
                id: string;
                /** @description The steps that run only if it is granted. */
                later_steps: string[];
                /** @description Whether the requesters may not approve. */
                not_requester: boolean;
                /** @description The run's parameters. */
                parameters: {
                    [key: string]: unknown;
                };
                /** @description When it began to wait. */
                requested_at: string;
                /** @description Who started or retried the run. */
                requesters: string[];
                /** @description The role that the approver needs; null if anyone who may operate the task decides. */
                role: string | null;
                /**
                 * Format: uuid
                 * @description Its run.
                 */
                run_id: string;
                /**
                 * Format: int64
                 * @description The run's number among the runs of its task.
                 */
                run_number?: number | null;
                /** @description The step's name. */
                step: string;
                /**
                 * Format: uuid
                 * @description The workflow's task.
                 */
                task_id: string;
                /** @description The task's name in the definition that the run uses. */
                task_name: string;
                /**
                 * Format: int32
                 * @description The version of that definition.
                 */
                task_version: number;
                /** @description The run's title, if its task has `title`. */
                title?: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Artifact: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: int32
                 * @description The attempt that kept it, from 1.
                 */
                attempt: number;
                /**
                 * Format: int64
                 * @description Its size.
                 */
                bytes: number;
                /** @description Whether it is executable. */
                executable: boolean;
                /**
                 * Format: uuid
                 * @description The execution that kept it. In the list of a workflow, this is the step's execution, or one that it called.
                 */
                execution_id: string;
                /**
                 * Format: date-time
                 * @description When its content expires. An open run or a legal hold keeps it longer.
                 */
                expires_at: string | null;
                /**
                 * Format: int32
                 * @description The position of the item in the step's matrix, from 0; null without a matrix.
                 */
                item: number | null;
                /** @description Whether it is a test report that matched the action's `junit`. */
                junit: boolean;
                /** @description Whether that is the execution's latest attempt, whose artifacts later steps get. */
                latest: boolean;
                /** @description Its target, if it is a symbolic link. Its content is then empty. */
                link?: string | null;
                /** @description The values of that item. */
                matrix?: Record<string, unknown> | null;
                /**
                 * @description Its path below the program's working directory.
                 * @example dist/app.tar.gz
                 */
                path: string;
                /** @description The SHA-256 digest of its content, in hexadecimal. */
                sha256: string;
                /** @description The name of the step, as `CALL/STEP` or `CALL/ITEM/STEP` in a called workflow; null outside a workflow. */
                step: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Backfill: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: int32
                 * @description Maximum concurrent executions.
                 */
                concurrency: number;
                /** @description Whether its runs are extra, because they override a value. They then make up for nothing. */
                extra?: boolean;
                /** @description The first occurrence. */
                from: string;
                /** @description The backfill's id. */
                id: string;
                /**
                 * Format: int32
                 * @description The number of occurrences not yet started.
                 */
                left: number;
                /** @description The occurrences of the range that it does not run. Only the response that starts it has them. */
                left_out?: components["schemas"]["LeftOutOccurrence"][];
                /**
                 * Format: int32
                 * @description The number of unfinished executions.
                 */
                open: number;
                /** @description When the backfill was requested. */
                started_at: string;
                /** @description The task that is run. */
                task_id: string;
                /** @description The last occurrence. */
                to: string;
                /**
                 * Format: int32
                 * @description The number of occurrences.
                 */
                total: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Breaker: {
            /** @description The items on this page. */
            items: {
                /** @description When the state last changed; null if it never did. */
                changed_at: string | null;
                /**
                 * Format: int32
                 * @description Failed attempts since the last success.
                 */
                failures: number;
                /**
                 * @description Its target, from the path: `http:` and a host, `process:` and a program, `container:` and an
                 *     image, `script:` and the start of its hash, `queue:` and a queue, or `builtin`.
                 * @example http:runner.example
                 */
                key: string;
                /** @description When a probe attempt is allowed; null unless the breaker opened automatically. */
                open_until: string | null;
                /**
                 * Format: uuid
                 * @description The execution whose attempt is probing the target.
                 */
                probe: string | null;
                /** @description The breaker's state. */
                state: components["schemas"]["BreakerState"];
                /** @description The number of waiting executions that call the target. */
                waiting: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_BulkOperation: {
            /** @description The items on this page. */
            items: {
                /** @description `retry` or `cancel`. */
                action: string;
                /**
                 * Format: int64
                 * @description Those that it has retried or cancelled.
                 */
                done: number;
                /** @description Its filter, by the names of the query parameters. */
                filter: Record<string, unknown>;
                /** @description When it ended. */
                finished_at: string | null;
                /**
                 * Format: uuid
                 * @description Its id.
                 */
                id: string;
                /**
                 * Format: int64
                 * @description Those that it has not reached, or that no longer matched when it did.
                 */
                left: number;
                /** @description The refusals by their kind. */
                reasons: components["schemas"]["BulkRefusals"][];
                /**
                 * Format: int64
                 * @description Those that were refused.
                 */
                refused: number;
                /** @description Who requested it. */
                requested_by: string;
                /** @description When it was accepted. */
                started_at: string;
                /** @description `running`, `completed` or `stopped`. */
                state: string;
                /** @description Why it was stopped. */
                stop_reason: string | null;
                /**
                 * Format: int64
                 * @description The executions that matched: the sum of `done`, `refused` and `left`.
                 */
                total: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Calendar: {
            /** @description The items on this page. */
            items: (components["schemas"]["CalendarDefinition"] & {
                /**
                 * @description The name, from the path.
                 * @example de-holidays
                 */
                name: string;
                /** @description Present if the calendar is enforced. */
                state?: components["schemas"]["CalendarState"];
                /**
                 * Format: int64
                 * @description Number of tasks that reference it.
                 */
                tasks: number;
                /** @description Time of the last change. */
                updated_at: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each change.
                 */
                version: number;
                /** @description In the response to a put: probable mistakes, and hosts that the change has not reached. */
                warnings?: string[];
            })[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_ChangedOccurrence: {
            /** @description The items on this page. */
            items: {
                /** @description The scheduled time. */
                at: string;
                /** @description `skip` or `move`. */
                do: string;
                /** @description Whether it was moved to an earlier time and has already run. */
                done: boolean;
                /** @description The new time. */
                to: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_DisabledUser: {
            /** @description The items on this page. */
            items: {
                /** @description When the user was disabled. */
                disabled_at: string;
                /** @description Who disabled the user. */
                disabled_by: string;
                /** @description The `sub` of their tokens. */
                subject: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Event: {
            /** @description The items on this page. */
            items: {
                /** @description The subject that caused the event. */
                actor: string;
                /** @description The leader's timestamp. */
                at: string;
                /**
                 * Format: int32
                 * @description Milliseconds by which the leader's clock was ahead of most nodes', negative if behind; absent if no
                 *     offset was known.
                 */
                clock_ahead_ms?: number | null;
                /** @description The request or execution that the event originates from. */
                correlation_id: string;
                /** @description The event's data. */
                data: unknown;
                /** @description The event's hash, in hexadecimal. */
                hash: string;
                /**
                 * Format: int64
                 * @description The index of the log entry that produced the event.
                 */
                log_index: number;
                /** @description The hash of the previous event. */
                previous_hash: string;
                /**
                 * Format: int64
                 * @description The position in the tenant's hash chain, from 1.
                 */
                seq: number;
                /** @description The tenant. */
                tenant: string;
                /** @description The event type. */
                type: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Execution: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: int32
                 * @description The number of its latest attempt; 0 before the first.
                 */
                attempt: number;
                /** @description Its latest attempts, oldest first. */
                attempts: components["schemas"]["Attempt"][];
                /** @description The business date for which the run works, if its start has recorded one. Absent in steps and leases. */
                business_date?: string | null;
                /** @description The execution that it has called, if it is such a step. */
                called_execution_id?: string | null;
                /** @description The run whose step has called it. */
                calling_run_id?: string | null;
                /**
                 * Format: int32
                 * @description Milliseconds by which the leader's clock was ahead of most nodes' at the fire: by their clocks, it
                 *     fired that much earlier. Negative if later; null if no offset was known.
                 */
                clock_ahead_ms: number | null;
                /** @description The request that the execution originates from. */
                correlation_id: string;
                /** @description The end of the delay with which it was started. Absent in leases. */
                delayed_until?: string | null;
                /** @description If `task_name` is null: the name that the task had when it last ran, while that definition's event is retained. */
                deleted_task_name?: string | null;
                /**
                 * Format: int64
                 * @description Milliseconds from `started_at` to `finished_at`, without the time before a manual retry.
                 */
                duration_ms?: number | null;
                /** @description Why its last attempt failed. */
                error: string | null;
                /**
                 * @description Present and true if the run is extra, so that it counts for no verdict, join, wait, watermark or incident. Absent in steps
                 *     and leases.
                 */
                extra?: boolean;
                /** @description For a successful run of a workflow: its steps that failed with `allow_failure`. */
                failed_steps?: string[];
                /** @description The end time. */
                finished_at: string | null;
                /**
                 * @description When the leader timestamped the fire to propose it. The commit follows after the commit latency
                 *     (metric `escapement_commit_latency_seconds`). Null if the execution was skipped. For a lent occurrence it
                 *     is the start on the host, or null if that is unknown.
                 */
                fired_at: string | null;
                /** @description Its host: the one that a run on each host gave it, or else the agent of its latest attempt. */
                host?: string | null;
                /**
                 * Format: uuid
                 * @description The execution's id, which its target also receives as `Idempotency-Key`.
                 */
                id: string;
                /** @description Whether it is the run of a workflow, whose steps `GET /api/runs/{id}` lists. */
                is_workflow: boolean;
                /** @description In the response to a start with options: whether it was already waiting with that key, so that no job was added. */
                joined?: boolean | null;
                /** @description The key with which it was started. Absent in leases. */
                key?: string | null;
                /**
                 * Format: int64
                 * @description Milliseconds from `scheduled_at` to `fired_at`. The leader's metric `escapement_lateness_seconds`
                 *     measures up to the commit instead.
                 */
                lateness_ms: number | null;
                /**
                 * Format: int64
                 * @description The index of the log entry that created the execution.
                 */
                log_index: number;
                /** @description Its item of the step's matrix, with one value of each axis. */
                matrix: Record<string, unknown> | null;
                /** @description The member that its latest attempt got of each pool that has members. A step also uses those of its run. */
                members?: {
                    [key: string]: string;
                };
                /** @description For a successful run: the pointers that parameters read from `/previous/result`, and that its result lacks. */
                missing_watermarks?: string[];
                /** @description The hosts to which `on` narrowed its start. Absent in steps and leases. */
                narrowed_to?: string[];
                /**
                 * Format: int64
                 * @description Its number among the runs of its task, from 1. Steps and skipped executions have none.
                 */
                number?: number | null;
                /** @description Why it may run despite enforced calendars. Absent in leases. */
                override_calendar?: string | null;
                /** @description The values of its task's parameters. Those of a step are in the execution of its run. */
                parameters: Record<string, unknown> | null;
                /**
                 * Format: int32
                 * @description The priority, from 0 (lowest) to 9; null once the execution has ended.
                 */
                priority: number | null;
                progress: components["schemas"]["Progress"] | null;
                /** @description Why the execution waited for an earlier one, or was skipped, cancelled, lost or abandoned. */
                reason: string | null;
                /** @description For a manual start with options, also for a date or in a rerun: who started, joined or last retried it. Absent in leases. */
                requesters?: string[];
                /** @description The result. */
                result: unknown;
                /** @description The items last reported as failed. They are passed to the next attempt. */
                retry_items: unknown[] | null;
                /** @description For a step of a task with `order: by_host`: the host on whose behalf it runs. `host` is where it runs. */
                rollout_host?: string | null;
                /**
                 * Format: int32
                 * @description The attempt of its workflow's run to which the step belongs, from 1.
                 */
                round: number | null;
                /**
                 * Format: uuid
                 * @description The run that the execution belongs to: its own id, unless it follows other executions in their run.
                 */
                run_id: string;
                /**
                 * Format: double
                 * @description While its program runs: the CPU time so far, from a sample that is a few seconds old. Absent in lists.
                 */
                running_cpu_seconds?: number | null;
                /**
                 * Format: int64
                 * @description While its program runs: the memory of all its processes in that sample. Absent in lists.
                 */
                running_memory_bytes?: number | null;
                /** @description The scheduled time. */
                scheduled_at: string;
                /** @description For a successful run of a workflow: its steps that were skipped. */
                skipped_steps?: string[];
                /**
                 * Format: int64
                 * @description Milliseconds from when it was due, which is after its delay, to `started_at`. Absent for steps and backfills.
                 */
                start_delay_ms?: number | null;
                /**
                 * @description When its first attempt started; for a workflow, that of its first step. An attempt that its host did not accept, or
                 *     that its worker returned without running it, does not count.
                 */
                started_at: string | null;
                /** @description The status. */
                status: components["schemas"]["Status"];
                /** @description The name of its step, if it is a step of a workflow. */
                step: string | null;
                /**
                 * Format: uuid
                 * @description The task.
                 */
                task_id: string;
                /** @description The task's current name; null if the task was deleted. */
                task_name: string | null;
                /**
                 * Format: int32
                 * @description The version of the definition that it runs.
                 */
                task_version: number;
                /** @description The tenant. */
                tenant: string;
                /** @description The key of the timer that started it, if any. */
                timer_key?: string | null;
                /** @description Its title, if its task has `title`. */
                title?: string | null;
                /** @description What triggered the execution. */
                trigger: components["schemas"]["TriggeredBy"];
                /** @description What the execution is waiting for; null while it runs and once it has ended. */
                waiting_for: string | null;
                /** @description In the response to a start: what its requester should know, with the remedy. */
                warnings?: string[];
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_FailureCause: {
            /** @description The items on this page. */
            items: {
                /** @description The number of executions. */
                count: number;
                /** @description Their error. */
                error: string;
                /**
                 * Format: uuid
                 * @description The first of them.
                 */
                execution_id: string;
                /** @description How the first attempt of that execution failed, if its error or its last line differs. */
                first_cause?: string | null;
                /** @description Present and true if the step, or one that called it, has `allow_failure`. Such failures are listed last. */
                is_allowed?: boolean;
                /** @description The last lines of the first. Only the output of a run's first 100 failures is read. */
                output: string[];
                /** @description Their hosts or matrix items, up to 100. */
                places: string[];
                /** @description The step, after those that called it, as in `build/compile`. Null if the task has no steps. */
                step: string | null;
                /** @description One line that names the step, the hosts or items, and the error. */
                summary: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Grant: {
            /** @description The items on this page. */
            items: {
                /** @description The role applies to the tasks that have all of these labels. */
                labels: {
                    [key: string]: string;
                };
                /** @description The name, from the path. */
                name: string;
                /** @description The role. */
                role: string;
                /** @description A user's `sub`, `key:NAME` for an API key, or `group:NAME` for a group of the identity provider. */
                subject: string;
                /** @description When it was last changed. */
                updated_at: string;
                /** @description Who did it. */
                updated_by: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Hook: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: int64
                 * @description How many events it has published.
                 */
                deliveries: number;
                /** @description The name of the published event. `{type}` in it stands for the sender's event type. */
                event: string;
                /** @description When it published the latest. */
                last_delivery_at: string | null;
                /** @description The name, from the path. */
                name: string;
                /** @description Why the hook cannot accept deliveries; null if it can. */
                problem: string | null;
                /** @description `***`, or the reference `{{secrets.NAME}}`; null for `none`. */
                secret: string | null;
                /** @description A JSON Pointer to the field of the body that names the person who caused a delivery. */
                sender?: string | null;
                /** @description The subjects of those names. */
                subjects?: {
                    [key: string]: string;
                };
                /** @description The sender's event types that are published; all if empty. */
                types: string[];
                /** @description When it was last changed. */
                updated_at: string;
                /** @description Who changed it. */
                updated_by: string;
                /** @description The URL for the sender. It is a credential, so it is null unless the caller may change hooks. */
                url: string | null;
                /** @description How the sender is authenticated: `github`, `gitlab`, `bitbucket`, `slack`, `stripe`, `standard` or `none`. */
                verify: string;
                /**
                 * Format: int32
                 * @description Counts its changes, from 1.
                 */
                version: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_InvitedUser: {
            /** @description The items on this page. */
            items: {
                /** @description When their access ends. */
                expires_at: string;
                /** @description Their groups. */
                groups: string[];
                /** @description When they were last invited. */
                invited_at: string;
                /** @description Who invited them then. */
                invited_by: string;
                /** @description When their link expires; null if they have none that works. */
                link_expires_at: string | null;
                /** @description The `sub` of their tokens. */
                name: string;
                /** @description Their roles. */
                roles: string[];
                /** @description When they last used a link; null if they have not accepted this invitation. */
                signed_in_at: string | null;
                /**
                 * @description `invited` until they use their link, and then `active`. Otherwise it says why they have no access: `disabled`,
                 *     `revoked`, `expired`, `unconfirmed` after a restore or an import, or `lapsed` if their link has ended unused.
                 * @example active
                 */
                state: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_JoinToken: {
            /** @description The items on this page. */
            items: {
                /** @description When it expires. */
                expires_at: string;
                /** @description Its public identifier. */
                id: string;
                /** @description The labels of the agents that join with it. */
                labels: {
                    [key: string]: string;
                };
                /** @description The names that they may have; empty if it fixes none. */
                names: string[];
                /**
                 * Format: int32
                 * @description How many more agents may join with it.
                 */
                uses: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Leased: {
            /** @description The items on this page. */
            items: (components["schemas"]["Execution"] & {
                /**
                 * @description The parameters that are not merely defaults, and that its task still declares. A worker that does not know one of them
                 *     hands the job back. Absent if there are none.
                 */
                explicit_parameters?: string[];
                /** @description The headers of its start, or of its run. Absent if there are none. */
                headers?: {
                    [key: string]: string;
                };
                /**
                 * Format: int64
                 * @description The lease duration in milliseconds from the time of this response, for workers that do not trust their
                 *     clock.
                 */
                lease_ms: number;
                /** @description Proves that the worker holds the attempt. Send it with every request about the attempt. */
                lease_token: string;
                /** @description When the lease expires without a heartbeat, by the cluster's clock. */
                lease_until: string;
                /** @description The task's payload for the worker. */
                payload: unknown;
                /** @description The attempt's W3C trace context, to use as the parent of the worker's spans. */
                traceparent: string;
            })[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_LegalHold: {
            /** @description The items on this page. */
            items: {
                /** @description The name, from the path. */
                name: string;
                /** @description When the hold was placed. */
                placed_at: string;
                /** @description Who placed the hold. */
                placed_by: string;
                /** @description A human-readable reason. */
                reason: string;
                /**
                 * Format: uuid
                 * @description The task whose history is retained; null if the hold covers the whole tenant.
                 */
                task_id: string | null;
                /** @description The task's name, if it still exists. */
                task_name: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Limit: {
            /** @description The items on this page. */
            items: {
                /** @description The kind of limit, from the path. */
                kind: components["schemas"]["LimitKind"];
                /**
                 * Format: int32
                 * @description Maximum concurrent executions; 1000000 if only a rate was set.
                 * @example 5
                 */
                max_concurrent: number;
                /**
                 * @description The label (`name=value`), queue or tenant, from the path.
                 * @example team=qa
                 */
                name: string;
                /**
                 * @description How many attempts may start within any period; absent without a rate.
                 * @example 100/s
                 */
                rate?: string | null;
                /**
                 * Format: int64
                 * @description The number of running executions.
                 */
                running: number;
                /** @description The running executions; at most 100 are listed. */
                running_by: components["schemas"]["Holder"][];
                /** @description Time of the last change. */
                updated_at: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each change.
                 */
                version: number;
                /** @description The number of waiting executions that the limit applies to. */
                waiting: number;
                /** @description The waiting executions in queue order; at most 100 are listed. */
                waiting_by: components["schemas"]["Holder"][];
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_LogLine: {
            /** @description The items on this page. */
            items: {
                /** @description When it was read. */
                at: string;
                /**
                 * Format: int32
                 * @description The attempt number.
                 */
                attempt: number;
                /** @description `stdout`, `stderr`, or `system` for messages from the scheduler. */
                stream: string;
                /** @description The text. */
                text: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_MatrixItem: {
            /** @description The items on this page. */
            items: {
                /** @description Why its last attempt failed. */
                error: string | null;
                /**
                 * Format: uuid
                 * @description Its execution.
                 */
                execution_id: string;
                /** @description The end time. */
                finished_at: string | null;
                /**
                 * @description Its host, if its step runs on each host or an agent ran its latest attempt.
                 *     With `order: by_host`, the host on whose behalf it runs.
                 */
                host?: string | null;
                /**
                 * Format: int32
                 * @description Its position in the matrix, from 0.
                 */
                index: number;
                /** @description Its value of each axis. */
                matrix: Record<string, unknown> | null;
                /** @description Why its host was skipped or cancelled, was given up on, or is unreachable. */
                reason?: string | null;
                /** @description When it was queued. */
                started_at: string | null;
                /** @description That execution's status. */
                status: components["schemas"]["Status"];
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Monitor: {
            /** @description The items on this page. */
            items: {
                /** @description When the next ping is due, or when the overdue one was. */
                expected_at: string | null;
                /** @description How late a ping may be. */
                grace: string;
                /**
                 * Format: uuid
                 * @description The monitor's task.
                 */
                id: string;
                /** @description The kind of that ping: `start`, `success` or `fail`. */
                last_ping: string | null;
                /** @description When the last ping arrived, other than a log message. */
                last_ping_at: string | null;
                /** @description The task's name. */
                name: string;
                /** @description The time from one ping to the next; null if the task's schedule decides. */
                period: string | null;
                /** @description The longest time from a start to its end. */
                run_limit: string;
                /**
                 * Format: int64
                 * @description The number of runs that have started and not ended.
                 */
                running: number;
                /** @description The name in slug URLs. */
                slug: string;
                /**
                 * @description `new`, `up`, `late`, `down` or `paused`.
                 * @example up
                 */
                state: string;
                /** @description When it entered that state. */
                state_since: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Notification: {
            /** @description The items on this page. */
            items: {
                /**
                 * Format: int32
                 * @description Consecutive failures of a task before a message is sent.
                 */
                after_failures: number;
                /** @description Calendars. Messages are deferred while one of them blocks the current time. */
                calendars: string[];
                channel: components["schemas"]["Channel"];
                delayed: components["schemas"]["Delayed"] | null;
                /**
                 * @description The delivery state of each channel, escalation step and mail recipient. Empty while the cluster's
                 *     format version is below 17.
                 */
                destinations?: components["schemas"]["Destination"][];
                /** @description Escalation steps, used while a failure is not acknowledged. */
                escalate: components["schemas"]["Escalation"][];
                /** @description The event types. */
                events: string[];
                /** @description Whether one of its calendars holds messages back now. Null while the cluster's format version is below 17. */
                in_quiet_hours?: boolean | null;
                /** @description The open incidents of all kinds, oldest first. Empty while the cluster's format version is below 17. */
                incidents?: components["schemas"]["Incident"][];
                /** @description The notification reports only tasks that have all of these labels. */
                labels?: {
                    [key: string]: string;
                };
                last_told: components["schemas"]["Told"] | null;
                /** @description How long after its scheduled time an execution counts as late. */
                late_after: string;
                /**
                 * @description The name, from the path.
                 * @example on-call
                 */
                name: string;
                /** @description The failing tasks. */
                problems: components["schemas"]["FailingTask"][];
                /** @description The interval between reminders while a task keeps failing. */
                remind_every: string;
                tasks: components["schemas"]["TaskScope"];
                /** @description Time of the last change. */
                updated_at: string;
                /** @description The subject that made the last change. */
                updated_by: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each change.
                 */
                version: number;
                /** @description In responses to a create or update: why messages cannot be delivered, such as a missing mail server. */
                warnings?: string[];
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_OwnedTask: {
            /** @description The items on this page. */
            items: {
                /** @description The task's id. */
                id: string;
                /** @description Its name. */
                name: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Pool: {
            /** @description The items on this page. */
            items: (components["schemas"]["PoolCapacity"] & {
                /**
                 * Format: int64
                 * @description The units in use. This can exceed the capacity after the capacity was lowered.
                 */
                held: number;
                /** @description The executions that hold a share; at most 100 are listed. */
                held_by: components["schemas"]["Holder"][];
                /**
                 * @description The name, from the path.
                 * @example staging
                 */
                name: string;
                /**
                 * Format: int64
                 * @description Number of tasks that reference it.
                 */
                tasks: number;
                /** @description Time of the last change. */
                updated_at: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each change.
                 */
                version: number;
                /** @description The number of executions waiting for a share. */
                waiting: number;
                /** @description The waiting executions in queue order; at most 100 are listed. */
                waiting_by: components["schemas"]["Holder"][];
            })[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Queue: {
            /** @description The items on this page. */
            items: {
                /** @description The executions that wait for the end of their delay. They are not in `waiting`. */
                delayed?: number;
                /** @description The sum of `ready` and `running`: the worker slots that the queue can use. Scale workers by it. */
                demand?: number;
                /** @description Whether the queue is paused and has no running attempts. */
                drained: boolean;
                /** @description The executions that wait for a hold, an enforced calendar or an earlier execution. They are not in `waiting`. */
                held?: number;
                /** @description With `details`: the traffic of up to 60 minutes, oldest first. A node that has restarted may know fewer. */
                history?: components["schemas"]["QueueTraffic"][] | null;
                /** @description The traffic of the last 60 seconds. */
                last_minute?: components["schemas"]["QueueTraffic"];
                /** @description The name. */
                name: string;
                /**
                 * Format: int64
                 * @description How long the oldest of `waiting` has waited; 0 if there is none.
                 */
                oldest_age_ms?: number;
                /** @description The sum of `waiting` and `running`. */
                open: number;
                /** @description Whether the queue is paused and grants no leases. */
                paused: boolean;
                /** @description The waiting executions that pools, limits, rates, breakers and a pause would let start now. */
                ready?: number;
                /** @description The executions that wait for their next attempt. They are not in `waiting`. */
                retrying?: number;
                /** @description The number of attempts held by workers. */
                running: number;
                /** @description The number of waiting executions. */
                waiting: number;
                /** @description With `details`: the workers that hold or wait for its executions, by name. */
                workers?: components["schemas"]["QueueWorker"][] | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Quota: {
            /** @description The items on this page. */
            items: (components["schemas"]["QuotaBounds"] & {
                /**
                 * @description The tenant, from the path.
                 * @example acme
                 */
                tenant: string;
                /** @description The current usage. */
                used: components["schemas"]["QuotaUse"];
            })[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_RecordedChange: {
            /** @description The items on this page. */
            items: {
                /** @description When it began. */
                at: string;
                /** @description Who made it. */
                by: string;
                /** @description The number of its parts. */
                count: number;
                /**
                 * Format: int64
                 * @description The `seq` of its first event.
                 */
                id: number;
                /** @description Its parts. A list has the first 10 of each change, and their values only if it is for one task or setting. */
                parts: components["schemas"]["ChangePart"][];
                /**
                 * Format: int64
                 * @description The change that it has undone.
                 */
                undoes: number | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_RevokedToken: {
            /** @description The items on this page. */
            items: {
                /** @description When the token expires, if given. */
                expires_at: string | null;
                /** @description The token's `jti`. */
                jti: string;
                /** @description When it was revoked. */
                revoked_at: string;
                /** @description Who revoked the token. */
                revoked_by: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Secret: {
            /** @description The items on this page. */
            items: {
                allow?: components["schemas"]["SecretScope"] | null;
                /** @description The labels of the team that manages it. */
                labels: {
                    [key: string]: string;
                };
                /**
                 * @description The name, from the path.
                 * @example runner-token
                 */
                name: string;
                /** @description The source from which hosts read it. Null if its value is stored. */
                source?: string | null;
                /** @description When the current value was set. */
                updated_at: string;
                /** @description Who set the current value. */
                updated_by: string;
                /**
                 * Format: int32
                 * @description The version: starts at 1 and increases with each new value.
                 */
                version: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Task: {
            /** @description The items on this page. */
            items: components["schemas"]["Task"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_TaskVersion: {
            /** @description The items on this page. */
            items: {
                /** @description When it took effect. */
                at: string;
                /** @description Who wrote it. */
                by: string;
                /** @description The fields that differ from the previous version. Null for the oldest known version. */
                changed: string[] | null;
                /** @description The definition. Credentials are masked for callers who may not change the task. */
                definition: components["schemas"]["TaskDefinition"];
                /** @description Present if the definition has `***` in place of credentials, because the caller may not change the task. */
                masked?: boolean;
                /**
                 * Format: int32
                 * @description The version, starting at 1.
                 */
                version: number;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_TestExemption: {
            /** @description The items on this page. */
            items: {
                /** @description Who last set it. */
                by: string;
                /** @description The full name of the quarantined case. */
                case: string | null;
                /**
                 * Format: uuid
                 * @description The execution of the excluded run.
                 */
                execution_id: string | null;
                /** @description Whether `until` has passed, so that the case fails runs again. */
                expired: boolean;
                /**
                 * Format: int64
                 * @description The number of that run.
                 */
                number: number | null;
                /** @description A human-readable reason. */
                reason: string;
                /** @description When it began. */
                since: string;
                /** @description When the quarantine expires. */
                until: string | null;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Timer: {
            /** @description The items on this page. */
            items: {
                /** @description When it fires. */
                at: string;
                /** @description The id that its execution will have, unless it is replaced or cancelled. */
                execution_id: string;
                /** @description When the first of the pending timers that it replaced was set, or else when it was. `max_delay` counts from here. */
                first_set_at: string;
                /** @description Its key. */
                key: string;
                /** @description The given values of the task's parameters, without defaults. Null if none was given. */
                parameters?: Record<string, unknown> | null;
                /** @description Who set it. */
                set_by: string;
                /** @description The id of its task. */
                task_id: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_UndeliveredMessage: {
            /** @description The items on this page. */
            items: {
                /** @description When delivery was abandoned. */
                abandoned_at: string;
                /**
                 * Format: int64
                 * @description The number of its events.
                 */
                count: number;
                /** @description Its destination. */
                destination: components["schemas"]["Destination"];
                /** @description The last error. */
                error: string;
                /**
                 * @description The type of its events.
                 * @example TaskFailed
                 */
                event: string;
                /**
                 * Format: int64
                 * @description Its number, by which it is resent.
                 */
                number: number;
                /** @description Its title. */
                title: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_UpcomingFire: {
            /** @description The items on this page. */
            items: {
                /** @description The scheduled time. */
                at: string;
                /** @description The task's kind. */
                kind: components["schemas"]["Kind"];
                /** @description The task's name. */
                name: string;
                /**
                 * Format: uuid
                 * @description The task.
                 */
                task_id: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description A page of a list. */
        List_Worker: {
            /** @description The items on this page. */
            items: {
                /** @description This tenant's attempts on the worker; at most 1000 are listed. */
                holds: components["schemas"]["Held"][];
                /** @description The worker's name, as shown in attempts. */
                id: string;
                /** @description Identifies the current start of the node; null for an external worker. */
                incarnation: string | null;
                /**
                 * Format: int64
                 * @description The node ID; null for an external worker.
                 */
                node: number | null;
                offers: components["schemas"]["Offers"] | null;
                /** @description The number of attempts that the worker holds. */
                running: number;
                /**
                 * Format: int32
                 * @description Maximum concurrent attempts; null for an external worker, which leases as many as it requests.
                 */
                slots: number | null;
                /** @description `ready`, `draining` or `lost`. */
                state: string;
            }[];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
        };
        /** @description The number of upcoming fires per time step. */
        LoadForecast: {
            /** @description Whether no task was omitted. */
            complete: boolean;
            /** @description The fires of each step, in order. */
            counts: number[];
            /** @description The start of the first step. The part that has already passed is not counted. */
            from: string;
            /**
             * Format: int64
             * @description The number of active tasks omitted because the limit on evaluated occurrences was reached. The largest
             *     groups with the same schedule are counted first.
             */
            left_out: number;
            peak: components["schemas"]["LoadPeak"] | null;
            /** @description The length of a step. */
            step: string;
            /**
             * Format: int64
             * @description The number of active tasks counted.
             */
            tasks: number;
            /** @description The tenants that have upcoming fires. */
            tenants: components["schemas"]["TenantForecast"][];
            /** @description The end of the last step. */
            to: string;
            /**
             * Format: int64
             * @description The total number of fires counted.
             */
            total: number;
        };
        /** @description The step with the most fires. */
        LoadPeak: {
            /** @description The start time. */
            at: string;
            /**
             * Format: int64
             * @description The number of fires.
             */
            fires: number;
        };
        /** @description One piece of an attempt's output. */
        LogLine: {
            /** @description When it was read. */
            at: string;
            /**
             * Format: int32
             * @description The attempt number.
             */
            attempt: number;
            /** @description `stdout`, `stderr`, or `system` for messages from the scheduler. */
            stream: string;
            /** @description The text. */
            text: string;
        };
        /** @description The credentials of a user who has logged in. */
        Login: {
            /** @description When the token expires. */
            expires_at: string;
            /** @description Gets the next token. Null if the identity provider has issued no refresh token. */
            renewal_token?: string | null;
            /** @description The user's tenant. */
            tenant: string;
            /** @description The bearer token. */
            token: string;
            /** @description The user's name. */
            user: string;
        };
        /** @description The result of a poll. */
        LoginProgress: {
            login?: components["schemas"]["Login"] | null;
            /** @description Whether to wait five seconds longer before each further poll. */
            slow_down: boolean;
        };
        /** @description The login to complete. */
        LoginToPoll: {
            /** @description From the response that started it. */
            device_code: string;
        };
        /** @description Only when started manually. */
        ManualTrigger: {
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "manual";
        };
        /** @description A master key and its use. */
        MasterKey: {
            /**
             * Format: int64
             * @description Notification channels of all tenants that are encrypted with it.
             */
            channels: number;
            /** @description Whether the responding node encrypts new values with it. */
            current: boolean;
            /**
             * @description Identifies the key without revealing it.
             * @example 3fa85f64
             */
            id: string;
            /** @description The members that responded and do not have it. */
            missing_on: number[];
            /**
             * Format: int64
             * @description Secrets and hooks of all tenants that are encrypted with it.
             */
            secrets: number;
        };
        /** @description The result of a master key rotation. */
        MasterKeyRotation: {
            /**
             * Format: int64
             * @description Notification channels that this request re-encrypted.
             */
            channels: number;
            /**
             * @description The identifier of the current master key.
             * @example 3fa85f64
             */
            master_key: string;
            /** @description The identifiers of the other master keys that the node has loaded. They only decrypt. */
            other_keys: string[];
            /**
             * Format: int64
             * @description Values that are still not encrypted with the current key. Keep the old keys unless this is 0.
             */
            remaining: number;
            /**
             * Format: int64
             * @description Secrets and hooks that this request re-encrypted.
             */
            secrets: number;
            /** @description Up to 100 of the remaining values that cannot be decrypted. */
            undecryptable: components["schemas"]["Undecryptable"][];
        };
        /** @description One item of a matrix. */
        MatrixItem: {
            /** @description Why its last attempt failed. */
            error: string | null;
            /**
             * Format: uuid
             * @description Its execution.
             */
            execution_id: string;
            /** @description The end time. */
            finished_at: string | null;
            /**
             * @description Its host, if its step runs on each host or an agent ran its latest attempt.
             *     With `order: by_host`, the host on whose behalf it runs.
             */
            host?: string | null;
            /**
             * Format: int32
             * @description Its position in the matrix, from 0.
             */
            index: number;
            /** @description Its value of each axis. */
            matrix: Record<string, unknown> | null;
            /** @description Why its host was skipped or cancelled, was given up on, or is unreachable. */
            reason?: string | null;
            /** @description When it was queued. */
            started_at: string | null;
            /** @description That execution's status. */
            status: components["schemas"]["Status"];
        };
        /** @description The items of a step's matrix. */
        MatrixProgress: {
            /** @description The number of started items with each status that occurs. */
            counts: {
                [key: string]: number;
            };
            /** @description The first 100 started items. */
            items: components["schemas"]["MatrixItem"][];
            /** @description The `cursor` with which `GET /api/runs/{id}/steps/{step}/items` continues; null if there are no more. */
            next_cursor: string | null;
            /** @description The number of items that wait for `max_parallel` or their batch, or that a cancellation prevented. */
            not_started: number;
            /**
             * Format: int32
             * @description The number of items; null while a retried run has not reached the step.
             */
            total: number | null;
        };
        /** @description The memory that one tenant holds. */
        MemoryAccount: {
            /** @description Its bytes by kind: `tasks`, `executions`, `timers`, `runs` and `requests`. */
            kinds: {
                [key: string]: number;
            };
            /** @description The tenant. */
            tenant: string;
            /**
             * Format: int64
             * @description Its bytes.
             */
            used_bytes: number;
        };
        /** @description The memory settings. An omitted or null limit is derived from the nodes' memory. */
        MemoryConfiguration: {
            /**
             * Format: int64
             * @description The limit of all tenants together, in bytes. Default: 30 % of the smallest node's memory.
             */
            cluster_bytes?: number | null;
            /** @description Whether new work is refused at a limit. Otherwise the cluster only warns. */
            enforced: boolean;
            /**
             * Format: int64
             * @description The limit of each tenant, in bytes. Default: 75 % of the cluster's limit, which also caps it.
             */
            tenant_bytes?: number | null;
        };
        /** @description The memory that tenants hold in the replicated state, and its limits. */
        MemoryStatus: {
            /** @description The 100 largest accounts for a cluster-admin, otherwise the caller's own. */
            accounts: components["schemas"]["MemoryAccount"][];
            /**
             * Format: int64
             * @description The limit of all tenants together; null until a node has recorded its memory.
             */
            cluster_bytes: number | null;
            /**
             * Format: int64
             * @description The `cluster_bytes` that an operator has set; null if it is derived.
             */
            configured_cluster_bytes: number | null;
            /**
             * Format: int64
             * @description The `tenant_bytes` that an operator has set; null if it is derived.
             */
            configured_tenant_bytes: number | null;
            /** @description Whether new work is refused at a limit. Otherwise the cluster only warns. */
            enforced: boolean;
            /**
             * Format: int64
             * @description The limit of each tenant; null until a node has recorded its memory.
             */
            tenant_bytes: number | null;
            /**
             * Format: int64
             * @description The bytes of all tenants together.
             */
            used_bytes: number;
        };
        /** @description What happens to occurrences that were not fired in time. */
        Misfire: {
            /**
             * @description A fire up to this long after its scheduled time, plus jitter, counts as late rather than missed.
             *     Default: `1m`.
             */
            grace?: string;
            /** @description Which missed occurrences are run. Default: `run_latest`. */
            policy?: components["schemas"]["MisfirePolicy"];
            /**
             * @description A missed occurrence older than this, plus jitter, is never run. Default: `366d`.
             * @example 7d
             */
            window?: string;
        };
        /**
         * @description Which missed occurrences are run.
         * @enum {string}
         */
        MisfirePolicy: "skip" | "run_latest" | "run_all";
        /** @description The state of a job that runs elsewhere and reports by pings. */
        Monitor: {
            /** @description When the next ping is due, or when the overdue one was. */
            expected_at: string | null;
            /** @description How late a ping may be. */
            grace: string;
            /**
             * Format: uuid
             * @description The monitor's task.
             */
            id: string;
            /** @description The kind of that ping: `start`, `success` or `fail`. */
            last_ping: string | null;
            /** @description When the last ping arrived, other than a log message. */
            last_ping_at: string | null;
            /** @description The task's name. */
            name: string;
            /** @description The time from one ping to the next; null if the task's schedule decides. */
            period: string | null;
            /** @description The longest time from a start to its end. */
            run_limit: string;
            /**
             * Format: int64
             * @description The number of runs that have started and not ended.
             */
            running: number;
            /** @description The name in slug URLs. */
            slug: string;
            /**
             * @description `new`, `up`, `late`, `down` or `paused`.
             * @example up
             */
            state: string;
            /** @description When it entered that state. */
            state_since: string;
        };
        /** @description Where to move a tenant. */
        MoveTarget: {
            /**
             * @description The name of a shard, or one of its URLs in `[shards.clusters]`.
             * @example west
             */
            to: string;
        };
        /** @description An API key with a new secret. */
        NewApiKey: components["schemas"]["ApiKey"] & {
            /**
             * @description The key itself. It is returned only this once.
             * @example esc_0123456789abcdef_…
             */
            token: string;
        };
        /** @description A newly created join token. */
        NewJoinToken: components["schemas"]["JoinToken"] & {
            /**
             * @description The token itself. It is returned only this once.
             * @example escj.YWNtZQ.0123456789abcdef.…
             */
            token: string;
        };
        /** @description A node to add. */
        NewNode: {
            /**
             * @description The address of the node's HTTP API.
             * @example 127.0.0.1:7073
             */
            api: string;
            /**
             * Format: int64
             * @description The node ID, which must never have been used before.
             */
            id: number;
            /**
             * @description The node's address for peer traffic.
             * @example 127.0.0.1:7173
             */
            peer: string;
        };
        /** @description A link that signs a user in once. */
        NewSignInLink: {
            /**
             * @description The link, for a browser or `escapement login`. It is returned only this once.
             * @example https://scheduler.example/sign-in/invitation/esci.…
             */
            link: string;
            /** @description The user whom it signs in. */
            user: components["schemas"]["InvitedUser"];
        };
        /** @description One member. */
        Node: {
            /** @description Whether the node is reachable from the responding node. */
            answers: boolean;
            /** @description The address of the node's HTTP API. */
            api: string;
            /**
             * Format: int64
             * @description The last log entry that the node is known to have; null if unknown.
             */
            applied: number | null;
            /**
             * Format: int64
             * @description How far the node's wall clock is ahead of the members' median, in milliseconds; null if not reported.
             */
            clock_offset_ms: number | null;
            disk: components["schemas"]["Disk"] | null;
            /** @description Whether the node was drained. This persists across restarts until it is undrained. */
            drained: boolean;
            /** @description Whether the node has the full event history, not just the state; null if not reported. */
            history_complete: boolean | null;
            /**
             * Format: int64
             * @description The log index up to which the node has written the event history to its disk. Absent if not reported.
             */
            history_index?: number;
            /**
             * Format: int64
             * @description The node ID.
             */
            id: number;
            /**
             * Format: int64
             * @description The number of log entries that the node is behind; null if unknown.
             */
            lag: number | null;
            /** @description The node's address for peer traffic. */
            peer: string;
            /** @description `leader`, `follower`, `candidate`, `learner` or `stopped`. */
            role: string;
            /** @description The number of attempts on the node, across all tenants. */
            running: number;
            /**
             * @description The version of its program. Absent if the node does not respond or runs 0.1.0.
             * @example 0.2.0
             */
            version?: string;
            /** @description Whether the node is a voter. */
            voter: boolean;
            /**
             * @description The worker state: `ready`, `draining` (finishing its work and accepting no more), `lost`, or
             *     `recovering` (fetching lost data from its peers); null if the node is not a worker.
             * @example ready
             */
            work: string | null;
            /**
             * @description The version of the node's IANA time zone data; null if not reported.
             * @example 2025b
             */
            zone_data: string | null;
            /**
             * @description The source of that data: `the program`, `the system`, or the configured directory; null if not
             *     reported.
             * @example the system
             */
            zone_data_source: string | null;
        };
        /** @description A part of the handover of a node's output and artifacts. */
        NodeHandover: {
            /**
             * Format: int64
             * @description The executions that this part has checked.
             */
            checked: number;
            /**
             * Format: int64
             * @description The files that this part has copied.
             */
            copied: number;
            /** @description Pass it as `cursor` to continue; null after the last part. */
            next_cursor: string | null;
            /**
             * Format: int64
             * @description An estimate of the executions of all parts.
             */
            total: number;
            /** @description In the last part: the files that the removal would lose, and the agents that it would strand. */
            warnings: string[];
        };
        /** @description An execution that was not retried. */
        NotRetried: {
            /** @description The error code. */
            code: string;
            /** @description A human-readable description of the problem. */
            detail: string;
            /**
             * Format: uuid
             * @description The execution.
             */
            execution_id: string;
            /**
             * Format: int32
             * @description The HTTP status that retrying it alone would have returned.
             */
            status: number;
        };
        /** @description A notification. */
        Notification: {
            /**
             * Format: int32
             * @description Consecutive failures of a task before a message is sent.
             */
            after_failures: number;
            /** @description Calendars. Messages are deferred while one of them blocks the current time. */
            calendars: string[];
            channel: components["schemas"]["Channel"];
            delayed: components["schemas"]["Delayed"] | null;
            /**
             * @description The delivery state of each channel, escalation step and mail recipient. Empty while the cluster's
             *     format version is below 17.
             */
            destinations?: components["schemas"]["Destination"][];
            /** @description Escalation steps, used while a failure is not acknowledged. */
            escalate: components["schemas"]["Escalation"][];
            /** @description The event types. */
            events: string[];
            /** @description Whether one of its calendars holds messages back now. Null while the cluster's format version is below 17. */
            in_quiet_hours?: boolean | null;
            /** @description The open incidents of all kinds, oldest first. Empty while the cluster's format version is below 17. */
            incidents?: components["schemas"]["Incident"][];
            /** @description The notification reports only tasks that have all of these labels. */
            labels?: {
                [key: string]: string;
            };
            last_told: components["schemas"]["Told"] | null;
            /** @description How long after its scheduled time an execution counts as late. */
            late_after: string;
            /**
             * @description The name, from the path.
             * @example on-call
             */
            name: string;
            /** @description The failing tasks. */
            problems: components["schemas"]["FailingTask"][];
            /** @description The interval between reminders while a task keeps failing. */
            remind_every: string;
            tasks: components["schemas"]["TaskScope"];
            /** @description Time of the last change. */
            updated_at: string;
            /** @description The subject that made the last change. */
            updated_by: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each change.
             */
            version: number;
            /** @description In responses to a create or update: why messages cannot be delivered, such as a missing mail server. */
            warnings?: string[];
        };
        /** @description The definition of a notification: which events to send, and through which channel. */
        NotificationDefinition: {
            /**
             * Format: int32
             * @description Consecutive failures of a task before a message is sent. Default: 1.
             */
            after_failures?: number | null;
            /**
             * @description Calendars. Messages are deferred while one of them blocks the current time.
             * @example [
             *       "office-hours"
             *     ]
             */
            calendars?: string[];
            /** @description Where messages are sent. */
            channel: components["schemas"]["Channel"];
            /** @description Escalation steps, used in order while a failure is not acknowledged; at most 5. */
            escalate?: components["schemas"]["Escalation"][];
            /**
             * @description The event types. Default: permanent failures, missed occurrences, recoveries, and alerts that fire or
             *     resolve; for email, Slack and Teams, also requested approvals.
             * @example [
             *       "TaskFailed",
             *       "TaskRecovered"
             *     ]
             */
            events?: string[] | null;
            /**
             * @description The notification reports only tasks that have all of these labels. A request without them keeps them, or gives a
             *     new notification those of the caller's API key or grant. `{}` removes them.
             * @example {
             *       "team": "maps"
             *     }
             */
            labels?: {
                [key: string]: string;
            } | null;
            /**
             * @description How long after its scheduled time an execution counts as late. Default: `1m`.
             * @example 1m
             */
            late_after?: string | null;
            /**
             * @description The interval between reminders while a task keeps failing. Default: `1d`.
             * @example 1d
             */
            remind_every?: string | null;
            tasks?: components["schemas"]["TaskScope"] | null;
        };
        /** @description A scheduled time in a task's time zone. */
        Occurrence: {
            /** @description The scheduled time. */
            at: string;
            /**
             * @description The local time, with its offset from UTC.
             * @example 2026-03-29T03:00:00.000+02:00
             */
            local: string;
            /**
             * @description Any clock change since the previous occurrence, and any manual change to this one.
             * @example clocks forward 1h on Mar 29 at 02:00
             */
            note: string | null;
        };
        /** @description A change to one upcoming occurrence of a task. */
        OccurrenceChange: {
            /**
             * @description The occurrence's scheduled time.
             * @example 2026-12-24T01:00:00Z
             */
            at: string;
            /**
             * @description `skip` does not run it, `move` runs it at another time, and `restore` runs it as originally
             *     scheduled.
             */
            do: components["schemas"]["Deed"];
            /** @description The new time; only with `move`. */
            to?: string | null;
        };
        /** @description The change applied to one upcoming occurrence of a task. */
        OccurrenceOutcome: components["schemas"]["OccurrenceChange"] & {
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
        };
        /** @description The closing of a failed or missing occurrence. */
        OccurrenceResolution: {
            /** @description Why it needs no further action. */
            reason: string;
            /** @description Whether the joins by date and the waits for its date go on without it. Default: false. */
            release?: boolean;
            /**
             * @description The occurrence's scheduled time, as the ledger lists it.
             * @example 2026-12-24T01:00:00Z
             */
            scheduled_at: string;
        };
        /** @description The actions that a worker can run. */
        Offers: {
            /** @description Built-in operations. */
            builtin: boolean;
            /** @description HTTP calls. */
            http: boolean;
            /** @description The allowed programs; null allows any. */
            programs: string[] | null;
        };
        /** @description Once, at a given time. */
        OnceTrigger: {
            /** @description The time. Except in `apply`, a request may give it relative to now, as in `in 30m` or `+30m`. */
            at: string;
            /** @description What to do if the time has already passed. Default: `refuse`. */
            if_past?: components["schemas"]["IfPast"];
            /** @description Values for the task's parameters, in the runs that this trigger starts. */
            parameters?: Record<string, unknown> | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "once";
        };
        /** @description Something that needs a person. */
        OpenProblem: {
            /** @description What is wrong, and why. */
            cause: string;
            /** @description The execution that shows it best. It may have been pruned. */
            execution_id: string | null;
            /** @description Whether the task has succeeded since, so that only the earlier work is left to do. */
            is_recovered: boolean;
            /**
             * @description `host`, `unreachable`, `memory`, `shard`, `suspended`, `declined`, `waiting`, `blocked`, `failed`, `missing`, `overdue`,
             *     `cancelled`, `left_out`, `alert`, `destination` or `expiring`. A later release may add kinds.
             */
            kind: string;
            /** @description The task's failed and missing occurrences that are still open, oldest first. */
            occurrences: components["schemas"]["LedgerItem"][];
            /** @description The ways to deal with it, the usual one first. */
            remedies: components["schemas"]["ProblemRemedy"][];
            /** @description When it began. */
            since: string;
            /** @description The name of the task, host or other object that it is about. */
            subject: string;
            /** @description The number of tasks that it affects. */
            task_count: number;
            /** @description Up to 20 of the tasks that it affects. */
            tasks: components["schemas"]["AffectedTask"][];
        };
        /** @description A page of the open problems. */
        OpenProblemPage: {
            /** @description Whether the whole list is empty, and is not partial. */
            healthy: boolean;
            /** @description Whether a limit was reached, so that there may be more problems than `total`. */
            is_partial: boolean;
            /** @description The problems, in the order of their kinds and then oldest first. */
            items: components["schemas"]["OpenProblem"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor: string | null;
            /** @description For up to 100 frequent tasks that have succeeded since, a failed or missing occurrence of the last day, newest first. They are no problems. */
            recently_failed: components["schemas"]["LedgerItem"][];
            /** @description For up to 100 tasks, an occurrence that has succeeded late within the last day, newest first. They are no problems. */
            recently_late: components["schemas"]["LedgerItem"][];
            /** @description The number of problems on all pages. */
            total: number;
        };
        /**
         * @description A builtin operation of the scheduler.
         * @enum {string}
         */
        Operation: "noop" | "housekeeping" | "backup" | "report";
        /** @description Consecutive lines of an attempt's output. */
        OutputReport: {
            /**
             * Format: int32
             * @description The number of the first of these lines in the attempt's output, from 0.
             */
            from: number;
            /** @description The lease token. */
            lease_token: string;
            /** @description Up to 1,000 lines. */
            lines: components["schemas"]["ReportedLine"][];
        };
        /**
         * @description What happens when a task is due while an earlier execution is open.
         * @enum {string}
         */
        Overlap: "skip" | "queue_one" | "queue_all" | "cancel_running" | "allow";
        /** @description A task of one owner. */
        OwnedTask: {
            /** @description The task's id. */
            id: string;
            /** @description Its name. */
            name: string;
        };
        /** @description PagerDuty events: a failure triggers an incident, which is resolved when the task recovers. */
        PagerdutyChannel: {
            /** @description The service's integration key. */
            routing_key: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "pagerduty";
            /** @description The events endpoint. Defaults to PagerDuty's. */
            url?: string | null;
        };
        /** @description An alert that a rule would have raised. */
        PastAlert: {
            /**
             * Format: uuid
             * @description The affected execution, if any.
             */
            execution_id: string | null;
            /** @description The start time. */
            from: string;
            /** @description A human-readable description. */
            reason: string;
            /**
             * Format: uuid
             * @description The affected task, if any.
             */
            task_id: string | null;
            /** @description The end time. */
            to: string;
        };
        /** @description For how long a task is paused, and why. */
        Pause: {
            /**
             * @description Whether queued and newly started executions also wait until the task is resumed. Those that have begun go on.
             *     Default: false, which does not lift an earlier hold.
             */
            hold?: boolean;
            /** @description A human-readable explanation. */
            reason?: string | null;
            /** @description When the task resumes automatically. If omitted, it stays paused until resumed manually. */
            until?: string | null;
        };
        /** @description What a pause does to the open executions of its task. */
        PauseEffect: {
            /** @description How many still run: under a hold those that have begun, and otherwise all. */
            continuing: number;
            /** @description How many wait until the task is resumed. */
            held: number;
        };
        /** @description A login that waits for its user. */
        PendingLogin: {
            /** @description The secret with which to poll. */
            device_code: string;
            /**
             * Format: int32
             * @description How long the codes are valid.
             */
            expires_in_seconds: number;
            /**
             * Format: int32
             * @description How long to wait before each poll.
             */
            interval_seconds: number;
            /** @description The code that the user confirms. */
            user_code: string;
            /** @description The identity provider's page for that. */
            verification_url: string;
        };
        /** @description Limits on the executions of a task that have the same value of a parameter. */
        PerKey: {
            /**
             * Format: int32
             * @description How many executions with one key may run at once.
             */
            max_concurrent?: number | null;
            /**
             * @description The parameter whose value is the key.
             * @example customer
             */
            parameter: string;
            /**
             * @description How many attempts with one key may start within any period, such as `10/s` or `5/10m`.
             * @example 10/s
             */
            rate?: string | null;
        };
        /** @description The ping URL of a job that runs elsewhere. */
        PingAddress: {
            /**
             * @description Call this URL when the job succeeds. Append `/start` when it starts, and `/fail` or its exit code
             *     otherwise.
             * @example https://scheduler.example/ping/0190f5a40b7c7d3e8f1a2b3c4d5e6f70a1b2c3d4e5f6a7b8c9d0e1f2
             */
            url: string;
            /**
             * @description An equivalent URL that ends in a UUID, for Healthchecks clients; null until every node supports it.
             * @example https://scheduler.example/ping/6c1f0b0e-3d5a-4b7e-9a42-0f8d2c7e5b19
             */
            uuid_url: string | null;
        };
        /** @description A tenant's ping key. */
        PingKey: {
            /** @description The key. It can ping every monitor of the tenant, and create monitors. */
            ping_key: string;
            /** @description The start of the tenant's slug URLs. Append `/` and a monitor's slug. */
            url: string;
        };
        /** @description A pool: a limited resource of which each execution holds a share. */
        Pool: components["schemas"]["PoolCapacity"] & {
            /**
             * Format: int64
             * @description The units in use. This can exceed the capacity after the capacity was lowered.
             */
            held: number;
            /** @description The executions that hold a share; at most 100 are listed. */
            held_by: components["schemas"]["Holder"][];
            /**
             * @description The name, from the path.
             * @example staging
             */
            name: string;
            /**
             * Format: int64
             * @description Number of tasks that reference it.
             */
            tasks: number;
            /** @description Time of the last change. */
            updated_at: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each change.
             */
            version: number;
            /** @description The number of executions waiting for a share. */
            waiting: number;
            /** @description The waiting executions in queue order; at most 100 are listed. */
            waiting_by: components["schemas"]["Holder"][];
        };
        /** @description The capacity of a pool. */
        PoolCapacity: {
            /**
             * Format: int32
             * @description The number of units.
             * @example 4
             */
            capacity: number;
            /** @description The executions that hold a share; at most 100 are listed. */
            held_by?: components["schemas"]["Holder"][];
            /**
             * @description Only tasks that have all of these labels can use the pool. A request without them keeps them, or gives a new pool
             *     those of the caller's API key or grant. `{}` removes them.
             */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description Names, of which each holder gets one for itself. A request without them keeps them, and `[]` removes them. With
             *     them, `capacity` defaults to their number, and cannot exceed it.
             */
            members?: string[];
            /** @description In responses: the execution that has each member in use. */
            members_held?: {
                [key: string]: string;
            };
            /** @description The waiting executions in queue order; at most 100 are listed. */
            waiting_by?: components["schemas"]["Holder"][];
        };
        /** @description Problem details (RFC 9457). */
        Problem: {
            /**
             * Format: int32
             * @description For an apply with `split`: how many changes were made before the error, if any.
             */
            applied?: number;
            /** @description The machine-readable error code. */
            code: string;
            /** @description The id under which the node's log has more details. */
            correlation_id: string;
            /** @description What is wrong with this request, and what to do. */
            detail: string;
            /** @description The invalid fields. */
            errors?: components["schemas"]["FieldError"][];
            /**
             * @description With the code `timer_fired`: the execution of the timer. With `key_conflict`: the job that waits. With
             *     `start_skipped`: the execution that records the skip.
             */
            execution_id?: string | null;
            /**
             * Format: int32
             * @description The HTTP status.
             */
            status: number;
            /** @description Distinguishes some errors that share a `code`. Later releases may add values. */
            subcode?: string;
            /** @description A short summary of the problem type. */
            title: string;
            /** @description A URI that identifies the problem type. */
            type: string;
        };
        /** @description One way to deal with a problem. */
        ProblemRemedy: {
            /** @description The command line. A word in capitals stands for your own value. */
            command: string;
            /**
             * @description What the command does.
             * @example run it again
             */
            purpose: string;
        };
        /** @description Runs a program on a node that allows it. */
        ProcessAction: {
            /** @description Its arguments. */
            args?: string[];
            /**
             * @description Glob patterns of the files to keep when the program ends, relative to its working directory. A
             *     directory that matches is kept with everything in it.
             * @example [
             *       "dist/*"
             *     ]
             */
            artifacts?: string[];
            /** @description The inputs of that step that are masked as credentials, besides those that a standard step declares. */
            credentials?: string[];
            /**
             * @description Its working directory, which must exist and is never deleted: an absolute path, `~` for its `HOME`,
             *     `~/PATH`, or a path below its workspace. It can refer to values. Default: the workspace, or a temporary directory.
             */
            directory?: string | null;
            /** @description Environment variables to set in addition to the scheduler's own. */
            env?: {
                [key: string]: string;
            };
            /** @description The name or path of the program that runs `script`, and its arguments. The script's file is the last argument. */
            interpreter?: string[];
            /** @description The path or glob pattern of the program's `JUnit` XML reports, relative to its working directory. */
            junit?: string | null;
            /** @description The time between SIGTERM and SIGKILL, at most `1h`. Default: `2s` after a timeout, `10s` after a cancellation. */
            kill_grace?: string | null;
            /** @description Its resource limits. */
            limits?: components["schemas"]["Limits"];
            /** @description Directories that come first in its `PATH`. A relative one is in the workspace. */
            path?: string[];
            /**
             * @description Its absolute path; empty with `script` or `uses`.
             * @example /usr/bin/true
             */
            program: string;
            result?: components["schemas"]["ResultSource"] | null;
            /**
             * @description A script to run. It is not a template. Its first line or `interpreter` chooses what runs it. Default: `bash`,
             *     which stops at the first failure, and at a variable that nothing sets.
             */
            script?: string | null;
            /** @description The secrets that its artifacts may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused. */
            secrets_in_artifacts?: string[];
            /** @description Written to its standard input. */
            stdin?: string | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "process";
            /**
             * @description The user that it runs as, among those that the node's `execution.process_users` lists for the
             *     tenant. Default: the first one.
             */
            user?: string | null;
            /**
             * @description The reusable step that its script comes from: a standard one, such as `ssh`, or the path of a file. A request
             *     may then leave `script` out. The built-in steps `sql`, `mail` and `copy` have no script.
             */
            uses?: string | null;
            /** @description The inputs of that step. Responses have them in `env`, as `INPUT_NAME`. */
            with?: Record<string, unknown> | null;
        };
        /** @description Runs a program with the message on its standard input. */
        ProgramChannel: {
            /** @description Its arguments. */
            args?: string[];
            /** @description Its absolute path. */
            program: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "program";
        };
        /** @description The progress of an execution. */
        Progress: {
            /** @description A progress message. */
            message: string;
            /**
             * Format: int32
             * @description From 0 to 100.
             */
            percent: number;
        };
        /** @description An attempt's progress: `percent`, `message` or both. */
        ProgressReport: {
            /** @description The lease token. */
            lease_token: string;
            /** @description A human-readable explanation. */
            message?: string | null;
            /**
             * Format: int32
             * @description From 0 to 100.
             */
            percent?: number | null;
        };
        /** @description An external event that triggers the tasks listening for it. */
        Publication: {
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            actor?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            at?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            clock_ahead_ms?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            correlation_id?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            data?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            hash?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            log_index?: unknown;
            /**
             * @description The event name.
             * @example build.finished
             */
            name?: string;
            /** @description Any JSON, up to 16 KiB. Filters match against it, and inputs are read from it. */
            payload?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            previous_hash?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            seq?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            tenant?: unknown;
            /**
             * @deprecated
             * @description Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.
             */
            type?: unknown;
        };
        /** @description An event that was written to the log. */
        Published: {
            /** @description When it was published. */
            at: string;
            /**
             * @description Whether the event was matched against every listening task. If not, the rest follows without another
             *     request.
             */
            complete: boolean;
            /** @description The first 20 executions started so far. */
            executions: string[];
            /** @description The tasks whose filter could not be evaluated. Each has a failed execution. With `skipped`, it lists at most 20. */
            failed: components["schemas"]["UnstartedTask"][];
            /**
             * Format: uuid
             * @description The event's id.
             */
            id: string;
            /**
             * Format: int32
             * @description The number of tasks matched so far. Each has started, failed or skipped an execution.
             */
            matched: number;
            /** @description The event name. */
            name: string;
            /** @description The tasks that have skipped the event, for example because they are paused. */
            skipped: components["schemas"]["UnstartedTask"][];
        };
        /** @description A test case that is quarantined now. */
        QuarantinedTest: {
            /** @description Its name after those of its suites. */
            full_name: string;
            /** @description Whether those are 10 or more, so that the quarantine could end. */
            is_stable: boolean;
            /** @description The runs in which it has passed since it last failed. */
            passed_runs: number;
            /** @description The reason for it. */
            reason: string;
            /** @description The end of the quarantine. */
            until: string;
        };
        /** @description A queue. */
        Queue: {
            /** @description The executions that wait for the end of their delay. They are not in `waiting`. */
            delayed?: number;
            /** @description The sum of `ready` and `running`: the worker slots that the queue can use. Scale workers by it. */
            demand?: number;
            /** @description Whether the queue is paused and has no running attempts. */
            drained: boolean;
            /** @description The executions that wait for a hold, an enforced calendar or an earlier execution. They are not in `waiting`. */
            held?: number;
            /** @description With `details`: the traffic of up to 60 minutes, oldest first. A node that has restarted may know fewer. */
            history?: components["schemas"]["QueueTraffic"][] | null;
            /** @description The traffic of the last 60 seconds. */
            last_minute?: components["schemas"]["QueueTraffic"];
            /** @description The name. */
            name: string;
            /**
             * Format: int64
             * @description How long the oldest of `waiting` has waited; 0 if there is none.
             */
            oldest_age_ms?: number;
            /** @description The sum of `waiting` and `running`. */
            open: number;
            /** @description Whether the queue is paused and grants no leases. */
            paused: boolean;
            /** @description The waiting executions that pools, limits, rates, breakers and a pause would let start now. */
            ready?: number;
            /** @description The executions that wait for their next attempt. They are not in `waiting`. */
            retrying?: number;
            /** @description The number of attempts held by workers. */
            running: number;
            /** @description The number of waiting executions. */
            waiting: number;
            /** @description With `details`: the workers that hold or wait for its executions, by name. */
            workers?: components["schemas"]["QueueWorker"][] | null;
        };
        /** @description Waits in a queue until an external worker leases it. */
        QueueAction: {
            /** @description Any JSON. */
            payload?: unknown;
            /** @description The queue's name. */
            queue: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "queue";
        };
        /** @description Queues the message for external workers, in `payload.message`. */
        QueueChannel: {
            /** @description The queue. */
            queue: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "queue";
        };
        /** @description The executions that entered and left a queue in one minute. */
        QueueTraffic: {
            /** @description Started, or retried manually. */
            added: number;
            /** @description Failed, timed out or lost, with no attempt left. */
            failed: number;
            /** @description The start of the minute. */
            since: string;
            /** @description Succeeded. */
            succeeded: number;
        };
        /** @description A worker of a queue. */
        QueueWorker: {
            /** @description Its self-chosen name. */
            id: string;
            /** @description The executions of this queue that it holds. */
            running: number;
        };
        /** @description A tenant's quota and usage. */
        Quota: components["schemas"]["QuotaBounds"] & {
            /**
             * @description The tenant, from the path.
             * @example acme
             */
            tenant: string;
            /** @description The current usage. */
            used: components["schemas"]["QuotaUse"];
        };
        /** @description A tenant's quota. An omitted or null field is unlimited. */
        QuotaBounds: {
            /**
             * Format: int32
             * @description Maximum executions started per minute. Further ones wait for the next minute.
             * @example 600
             */
            fires_per_minute?: number | null;
            /**
             * Format: int32
             * @description Maximum unfinished executions. Further occurrences are skipped with that reason.
             * @example 5000
             */
            open_executions?: number | null;
            /**
             * Format: int64
             * @description Maximum size of the tenant's events on a node's disk, in bytes. Beyond it, tasks cannot be created
             *     or changed and events cannot be published. An uploaded file must fit beside them and the other uploads.
             *     A request may have a size such as `10GiB`.
             */
            stored_bytes?: number | null;
            /**
             * Format: int32
             * @description Maximum number of tasks.
             * @example 1000
             */
            tasks?: number | null;
        };
        /** @description A tenant's usage. */
        QuotaUse: {
            /**
             * Format: int32
             * @description Executions started in the current minute; null unless that is limited.
             */
            fires_this_minute: number | null;
            /**
             * Format: int64
             * @description The number of unfinished executions.
             */
            open_executions: number;
            /**
             * Format: int64
             * @description The size of the tenant's events and uploaded files on the responding node's disk, in bytes.
             */
            stored_bytes: number;
            /**
             * Format: int64
             * @description The number of tasks.
             */
            tasks: number;
        };
        /** @description An active alert. */
        RaisedAlert: {
            /** @description The start time. */
            at: string;
            /**
             * Format: uuid
             * @description The affected execution, if any.
             */
            execution_id: string | null;
            /** @description A human-readable description, with the current value. */
            reason: string;
            /**
             * Format: uuid
             * @description The affected task, if any.
             */
            task_id: string | null;
            /** @description The task's name. */
            task_name: string | null;
        };
        /** @description One request that changed tasks or settings, or all requests of one `apply` or `undo`. */
        RecordedChange: {
            /** @description When it began. */
            at: string;
            /** @description Who made it. */
            by: string;
            /** @description The number of its parts. */
            count: number;
            /**
             * Format: int64
             * @description The `seq` of its first event.
             */
            id: number;
            /** @description Its parts. A list has the first 10 of each change, and their values only if it is for one task or setting. */
            parts: components["schemas"]["ChangePart"][];
            /**
             * Format: int64
             * @description The change that it has undone.
             */
            undoes: number | null;
        };
        /** @description The result of a configuration reload. */
        ReloadedConfiguration: {
            /**
             * @description The file.
             * @example /etc/escapement/cluster.toml
             */
            file: string;
            /**
             * @description The keys whose new values take effect after a restart.
             * @example [
             *       "raft.heartbeat"
             *     ]
             */
            needs_restart: string[];
            /**
             * Format: int64
             * @description The node that reloaded its configuration.
             */
            node: number;
            /**
             * @description The keys whose new values are now in effect.
             * @example [
             *       "telemetry.level"
             *     ]
             */
            taken_over: string[];
            /** @description Problems with the configuration and the TLS files that are now in effect. */
            warnings: string[];
        };
        /** @description The login to renew or end. */
        RenewableLogin: {
            /** @description The latest one: the identity provider may end a login if an earlier one is used again. */
            renewal_token: string;
        };
        /** @description A request to resend messages. */
        Replay: {
            /**
             * Format: int64
             * @description Resend everything after the event with this `seq`.
             */
            after: number;
        };
        /** @description The error that a separate request would have had. */
        ReportError: {
            /** @description The machine-readable error code. */
            code: string;
            /** @description What is wrong, and what to do. */
            detail: string;
            /**
             * Format: int32
             * @description The HTTP status.
             */
            status: number;
        };
        /** @description The result of the report on one attempt. */
        ReportResult: {
            /** @description Whether its completion was recorded. If not, and there is no error, send the output again from `stored`. */
            completed: boolean;
            error: components["schemas"]["ReportError"] | null;
            heartbeat: components["schemas"]["LeaseExtension"] | null;
            /** @description The execution. */
            id: string;
            output: components["schemas"]["StoredOutput"] | null;
        };
        /**
         * @description The failure classes that can be reported.
         * @enum {string}
         */
        ReportedClass: "http_status" | "exit_code" | "signal" | "timeout" | "connection" | "other" | "permanent";
        /** @description The failure class, as reported by the worker or target. */
        ReportedFailure: {
            /** @description The class. */
            class: components["schemas"]["ReportedClass"];
            /**
             * Format: int32
             * @description The HTTP status, exit code or signal. Required for those classes and not allowed for the others.
             */
            code?: number | null;
        };
        /** @description One line of a worker's output. */
        ReportedLine: {
            /** @description When it was written, in RFC 3339. Default: when the node receives it. */
            at?: string | null;
            /** @description Where it was written. */
            stream: components["schemas"]["ReportedStream"];
            /** @description The text, without a line break at its end. */
            text: string;
        };
        /**
         * @description The streams to which a worker can write.
         * @enum {string}
         */
        ReportedStream: "stdout" | "stderr";
        /** @description The tasks that run again for a date. */
        Rerun: {
            /** @description The business date. */
            date: string;
            /** @description Whether the rerun has started. It has not if the request had no `confirm`. */
            is_started: boolean;
            /** @description The tasks, each after those that it needs. */
            tasks: components["schemas"]["RerunTask"][];
        };
        /** @description The date for which a task runs again. */
        RerunOrder: {
            /** @description The `task_id` of each task, as a request without this field has listed them. Only then does the rerun start. */
            confirm?: string[] | null;
            /**
             * @description The business date.
             * @example 2027-01-29
             */
            date: string;
            /** @description Whether the joins by date and the waits that have used its result run again too. Default: false. */
            downstream?: boolean;
        };
        /** @description A task of a rerun. */
        RerunTask: {
            /** @description The names of the listed tasks that must have succeeded again first. */
            after: string[];
            /** @description The values that it keeps from its latest run for the date, in place of its defaults. */
            parameters?: Record<string, unknown> | null;
            /** @description The task. */
            task_id: string;
            /** @description Its name. */
            task_name: string;
        };
        /**
         * @description Where a program writes its result.
         * @enum {string}
         */
        ResultSource: "file" | "stdout";
        /** @description What a resume does with the occurrences that were due during the pause. */
        ResumeEffect: {
            /** @description How many of them start now, as the task's `overlap` policy allows. The others never start. */
            catching_up: number;
            /** @description The scheduled time of the first that starts. */
            first?: string | null;
            /** @description The scheduled time of the last that starts. */
            last?: string | null;
            /** @description Whether the ledger excuses the others. They are missing if the task had paused itself after failures. */
            others_excused: boolean;
        };
        /** @description A tenant that is not paused any more. */
        ResumedTenant: {
            /** @description The tenant's name. */
            name: string;
            /** @description Whether it was paused. If not, the request changed nothing. */
            was_paused: boolean;
        };
        /** @description How failed attempts are retried. */
        Retry: {
            /** @description The delay after the first failure. Default: `1s`. */
            initial_delay?: string;
            /**
             * Format: double
             * @description The fraction by which a delay may be longer or shorter. Default: `0.2`.
             */
            jitter?: number;
            /**
             * Format: int32
             * @description How many attempts may fail in total. Default: `5`.
             */
            max_attempts?: number;
            /** @description The longest delay. Default: `5m`. */
            max_delay?: string;
            /**
             * Format: int32
             * @description The execution ends as `lost` when this many attempts were lost with their workers. Default: `10`.
             */
            max_losses?: number;
            /**
             * Format: double
             * @description The factor by which each delay grows. Default: `2.0`.
             */
            multiplier?: number;
            retry_on?: components["schemas"]["RetryOn"] | null;
        };
        /** @description What a retry changes. Each field needs the right to start the task, and is recorded. */
        RetryCorrection: {
            /** @description Whether it runs although its occurrence is done, resolved or under way. Default: false. */
            again?: boolean | null;
            /** @description Whether a workflow continues with the current definition of its task. Other retries always use it. Default: false. */
            latest?: boolean | null;
            /** @description Values that replace those of the job, by name. The others stay. */
            parameters?: Record<string, unknown> | null;
            /** @description Parameters whose values are removed. They get their defaults, if the task still declares them. */
            unset?: string[] | null;
        };
        /** @description The failure classes that are retried. Any other failure is final. */
        RetryOn: {
            /** @description Connections that failed or broke. */
            connection?: boolean;
            /**
             * @description Exit codes of programs: `75`, or `1-5`.
             * @example [
             *       "1-5",
             *       "75"
             *     ]
             */
            exit_codes?: string[];
            /**
             * @description HTTP status codes: `429`, `500-599`, or `5xx`.
             * @example [
             *       "5xx",
             *       "429"
             *     ]
             */
            http_status?: string[];
            /** @description Anything else, such as a program that cannot be started. */
            other?: boolean;
            /** @description Programs that were killed by a signal. */
            signal?: boolean;
            /** @description Attempts that timed out. */
            timeout?: boolean;
        };
        /** @description A revoked token. */
        RevokedToken: {
            /** @description When the token expires, if given. */
            expires_at: string | null;
            /** @description The token's `jti`. */
            jti: string;
            /** @description When it was revoked. */
            revoked_at: string;
            /** @description Who revoked the token. */
            revoked_by: string;
        };
        /**
         * @description What happens to an occurrence on a closed day.
         * @enum {string}
         */
        Roll: "skip" | "previous" | "next";
        /** @description The version to return to. */
        Rollback: {
            /**
             * Format: int32
             * @description An earlier version of the task.
             */
            version: number;
        };
        /** @description At the local times of a recurrence rule (RFC 5545), such as every other Friday. */
        RruleTrigger: {
            business_days?: components["schemas"]["BusinessDays"] | null;
            /**
             * @description The local time at which a business date begins. An earlier occurrence works for the day before. Default: midnight.
             * @example 07:00
             */
            day_starts_at?: string | null;
            /** @description How daylight saving time changes are handled. */
            dst?: components["schemas"]["Dst"];
            /** @description Values for the task's parameters, in the runs that this trigger starts. */
            parameters?: Record<string, unknown> | null;
            /**
             * @description The rule, or the iCalendar lines `DTSTART`, `RRULE`, `RDATE` and `EXDATE`.
             * @example FREQ=WEEKLY;INTERVAL=2;BYDAY=FR
             */
            rule: string;
            /**
             * @description The local time at which the rule starts, without a UTC offset. It sets the first period and the
             *     time of day. Default: the rule's `DTSTART`, which is then required.
             * @example 2027-01-01T09:00:00
             */
            start?: string | null;
            /**
             * @description An IANA time zone. If it is omitted, the `TZID` of `DTSTART` is used, or else UTC.
             * @example Europe/Berlin
             */
            timezone?: string;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "rrule";
        };
        /** @description A run of a workflow or chain: a root execution and all executions that follow from it. */
        Run: {
            /** @description For an unsuccessful run: a `finally` step that has run, and may have removed what a retry needs. */
            cleaned_up_by?: string | null;
            /** @description When its last execution ended; null while it runs. */
            finished_at: string | null;
            /** @description All hosts that the run has reached, grouped by their statuses. Unsuccessful hosts come first. */
            host_grid?: {
                /** @description Their names. */
                hosts: string[];
                /** @description Why they failed, were skipped or cancelled, or are unreachable. */
                reason?: string | null;
                /** @description For each of `host_steps`, the status of their executions; `none` if they have none. */
                statuses: string[];
            }[];
            /** @description The columns of `host_grid`: the steps that have an item for each host. */
            host_steps?: string[];
            /**
             * Format: uuid
             * @description The run's id: the `run_id` of all its executions, and the id of the first.
             */
            id: string;
            /** @description With `later_run_id`: a sentence that names that run, and the step that it has passed. */
            later_run?: string | null;
            /** @description For a run that is unsuccessful or being retried: a later run whose work a retry may undo. */
            later_run_id?: string | null;
            /** @description With `cleaned_up_by`: the `from` of a retry that also repeats the steps that succeeded before the failure. */
            retry_from?: string | null;
            /** @description When its first execution was queued. */
            started_at: string | null;
            /**
             * @description `running` while any execution is unfinished; then `failed` if a step failed permanently, otherwise
             *     `cancelled` if a step or the whole run was cancelled, otherwise `succeeded`. `skipped` if the first
             *     execution was skipped.
             */
            status: components["schemas"]["RunStanding"];
            /**
             * @description The steps of its workflow, then the tasks of its chain, each in dependency order and including those
             *     that were not reached.
             */
            steps: components["schemas"]["Step"][];
            /**
             * Format: uuid
             * @description The task that started the run.
             */
            task_id: string;
        };
        /**
         * @description On how many of the matching hosts an action runs.
         * @enum {string}
         */
        RunOn: "one" | "each";
        /** @description The body of a manual start. */
        RunRequest: {
            /** @description With `date`: whether it runs although the date's occurrence is done, resolved or under way. Default: false. */
            again?: boolean | null;
            /**
             * @description The business date for which it works: today's or an earlier one. Not with `key`, and not in a bulk start.
             * @example 2027-01-29
             */
            date?: string | null;
            /** @description How long the job waits before it is queued, such as `30s`. At most `366d`. */
            delay?: string | null;
            /** @description Up to 32 strings by name, with 4,096 bytes of JSON in all. Only leases of the job, its steps and its calls return them. */
            headers?: {
                [key: string]: string;
            } | null;
            /**
             * @description Up to 256 bytes. While a job of the task waits with this key, a start with the same values returns that job. While
             *     one runs, the next waits for it.
             */
            key?: string | null;
            /**
             * @description Narrows the task's `hosts` to those with one of these names, if any, and with all of these labels. A name that is
             *     not among the task's hosts is an error.
             * @example [
             *       "zone=eu"
             *     ]
             */
            on?: string[] | null;
            /** @description Why the job runs despite enforced calendars. Only for administrators. A bulk start has it beside `runs` instead. */
            override_calendar?: string | null;
            /** @description Values for the task's parameters, by name. Omitted ones get their defaults. */
            parameters?: Record<string, unknown> | null;
            /**
             * Format: int32
             * @description From 0 (lowest) to 9. Default: that of the task. A higher one needs the right to operate the task.
             */
            priority?: number | null;
            /**
             * @description Whether the run counts as regular, although it overrides a value or narrows its hosts. It needs the right to operate the task.
             *     Not in a bulk start. Default: false.
             */
            regular?: boolean | null;
            /** @description With `date`, and required if its occurrence is still to come: `true` runs in its place, and `false` is an extra run beside it. */
            replace?: boolean | null;
        };
        /** @description Where a run of a workflow continues. */
        RunRetry: {
            /** @description Whether it runs although its occurrence is done, resolved or under way. Default: false. */
            again?: boolean | null;
            /** @description Whether each step and matrix item that failed repeats only its failed test cases. Default: false. */
            failed_cases?: boolean | null;
            /** @description The step to repeat, with all that follow it. Without it, the run continues from what failed. */
            from?: string | null;
            /** @description Whether a workflow continues with the current definition of its task. Other retries always use it. Default: false. */
            latest?: boolean | null;
            /** @description The reason for running despite enforced calendars. It requires the role `admin`, and is recorded. */
            override_calendar?: string | null;
            /** @description Values that replace those of the job, by name. The others stay. */
            parameters?: Record<string, unknown> | null;
            /** @description Parameters whose values are removed. They get their defaults, if the task still declares them. */
            unset?: string[] | null;
        };
        /**
         * @description The status of a run.
         * @enum {string}
         */
        RunStanding: "running" | "succeeded" | "failed" | "cancelled" | "skipped";
        /** @description The response to a sample. */
        SampleReceipt: {
            /**
             * Format: int64
             * @description The time until the next sample is wanted.
             */
            interval_ms: number;
        };
        /**
         * @description At the times of several schedules, on events, and after other tasks. A time that schedules share fires once. An event
         *     or the outcome of those tasks starts one run, which is no occurrence.
         */
        SchedulesTrigger: {
            /** @description 1 to 16 triggers of the types `cron`, `rrule`, `interval` and `event`, and at most one `after`. */
            schedules: Record<string, unknown>[];
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "schedules";
        };
        /** @description A secret, without its value. */
        Secret: {
            allow?: components["schemas"]["SecretScope"] | null;
            /** @description The labels of the team that manages it. */
            labels: {
                [key: string]: string;
            };
            /**
             * @description The name, from the path.
             * @example runner-token
             */
            name: string;
            /** @description The source from which hosts read it. Null if its value is stored. */
            source?: string | null;
            /** @description When the current value was set. */
            updated_at: string;
            /** @description Who set the current value. */
            updated_by: string;
            /**
             * Format: int32
             * @description The version: starts at 1 and increases with each new value.
             */
            version: number;
        };
        /**
         * @description Who may use a secret: the owners that are listed, and the API keys that are limited to all of the
         *     labels.
         */
        SecretScope: {
            /**
             * @description Matched against the label limit of the API key that saves a task, never against the task's own
             *     labels.
             * @example {
             *       "team": "qa"
             *     }
             */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description Subjects: the `sub` of a token, or `key:NAME` for an API key. At most 64.
             * @example [
             *       "ada",
             *       "key:deploy"
             *     ]
             */
            owners?: string[];
        };
        /** @description The value or source of a secret, its labels and its scope. */
        SecretValue: {
            allow?: components["schemas"]["SecretScope"] | null;
            /**
             * @description The labels of the team that manages and uses it. They need a `value` or a `source`. If they are left out,
             *     they are kept, and a new secret gets those of the caller's key or grant.
             * @example {
             *       "team": "maps"
             *     }
             */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description Instead of a value: the name of a source in the configuration of the hosts, which read it for each attempt.
             * @example db-password
             */
            source?: string;
            /**
             * @description Any text of at most 49152 bytes; it is never returned. Required unless there is a `source`, or `allow`
             *     changes an existing secret.
             */
            value?: string;
        };
        /** @description A server-sent event, with its fields as text. */
        ServerSentEvent: {
            /** @description JSON. */
            data: string;
            /** @description The event type. */
            event?: string | null;
            /** @description The value to send as `Last-Event-ID` when reconnecting. */
            id?: string | null;
        };
        /** @description A setting that is to be written or deleted. */
        SettingToPlan: {
            /** @description For a notification: the stored calendars that it will use, which may be hidden from the caller. */
            calendars?: string[];
            /**
             * @description `calendar`, `pool`, `limit`, `notification`, `alert`, `hook` or `grant`.
             * @example pool
             */
            kind: string;
            /** @description The labels that the request to write it will have, if any. */
            labels?: {
                [key: string]: string;
            } | null;
            /**
             * @description Its name.
             * @example staging
             */
            name: string;
        };
        /** @description A shard that was queried for its tenants. */
        Shard: {
            /** @description The name of its cluster. */
            name: string;
            /** @description Why its tenants are missing: `unreachable` or `refused`, and the reason. */
            problem: string | null;
        };
        /** @description A Slack incoming webhook. */
        SlackChannel: {
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "slack";
            /** @description The webhook URL, which is itself a secret. */
            url: string;
        };
        /** @description The 50th, 90th and 99th percentiles, overestimated by at most 1/32, and the maximum, in milliseconds. */
        Spread: {
            /** Format: int64 */
            max: number;
            /** Format: int64 */
            p50: number;
            /** Format: int64 */
            p90: number;
            /** Format: int64 */
            p99: number;
        };
        /** @description The executions of a bulk start. */
        StartedExecutions: {
            /** @description Their ids, in the order of the request. */
            ids: string[];
            /** @description For a request with options: whether each was already waiting with its key, so that no job was added. */
            joined?: boolean[];
        };
        /**
         * @description Whether a task fires.
         * @enum {string}
         */
        State: "active" | "paused" | "finished";
        /** @description Execution statistics for a time range. */
        Statistics: {
            /**
             * @description The earliest scheduled time counted (inclusive). If more than 5,000 executions are counted, the
             *     requested range is widened to whole quarter hours.
             */
            from: string;
            /** @description The length of a step; null unless steps were requested. */
            step: string | null;
            /** @description Statistics per step, in order. */
            steps: components["schemas"]["TimeStep"][];
            /** @description Statistics per task with executions, most failures first. */
            tasks: components["schemas"]["TaskFigures"][];
            /** @description The number of tasks with executions beyond `limit`; null if there are too many to count. */
            tasks_left_out: number | null;
            /** @description The end of the counted range (exclusive). */
            to: string;
            /** @description Statistics for all executions. */
            total: components["schemas"]["Figures"];
        };
        /**
         * @description The status of an execution.
         * @enum {string}
         */
        Status: "queued" | "running" | "retrying" | "succeeded" | "failed" | "cancelled" | "timed_out" | "lost" | "skipped";
        /** @description One step of a workflow, or one task of a chain. */
        Step: {
            /** @description The tasks of the chain that it waits for. */
            after: string[];
            /** @description The execution that it has called, if it is a call. */
            called_execution_id?: string | null;
            /** @description Why its last attempt failed. */
            error: string | null;
            /**
             * Format: uuid
             * @description Its last execution in the run; null if it was not reached, and for a matrix.
             */
            execution_id: string | null;
            /** @description The end time. */
            finished_at: string | null;
            matrix: components["schemas"]["MatrixProgress"] | null;
            /** @description The step's name; null for a task of a chain. */
            name: string | null;
            /** @description The names of the steps that it needs. */
            needs: string[];
            /** @description Why it was skipped, cancelled, lost or abandoned. */
            reason: string | null;
            /** @description When it was queued. */
            started_at: string | null;
            status: components["schemas"]["Status"] | null;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
            /** @description The task's name, or `TASK/STEP` for a step of a workflow; null if the task was deleted. */
            task_name: string | null;
        };
        /** @description What a step does. */
        StepAction: components["schemas"]["HttpAction"] | components["schemas"]["ProcessAction"] | components["schemas"]["QueueAction"] | components["schemas"]["BuiltinAction"] | components["schemas"]["ContainerAction"];
        /** @description Who may approve a step, for how long, and with which values. */
        StepApproval: {
            /** @description The step times out if nobody has decided after this long. Default: never. */
            expires?: string | null;
            /** @description Whether those who started or retried the run may not approve. */
            not_requester?: boolean;
            /**
             * @description The values that the approver gives, each declared like a task's parameter, but without `from`, `secret` or
             *     `type: file`. Later steps read `steps.NAME.result.parameters`.
             */
            parameters?: {
                [key: string]: Record<string, unknown>;
            };
            /** @description The role that the approver needs. Default: anyone who may operate the task. */
            role?: string | null;
        };
        /** @description The task that a step starts and waits for. A request may have only its name. */
        StepCall: {
            /** @description Values for its parameters. Their strings may refer to `parameters`, `matrix`, `steps` and `run`. */
            parameters?: {
                [key: string]: unknown;
            };
            /** @description Its id or name. Responses contain the id. */
            task: string;
        };
        /** @description How a step's action is repeated. */
        StepPoll: {
            /**
             * @description The time between the end of a try and the next one, at least a second.
             * @example 1m
             */
            every: string;
            /** @description The step fails as soon as this expression is true. It can also read `failure.exit_code` and `failure.http_status`. */
            fail_if?: string | null;
            /** @description A CEL expression on `result` and `parameters` that must be true after a try that has succeeded. */
            until?: string | null;
            /**
             * @description The step fails after this long.
             * @example 6h
             */
            within: string;
        };
        /** @description The step without which a run goes on. */
        StepSkip: {
            /** @description Whether an ended run goes on although its occurrence is done, resolved or under way. Default: false. */
            again?: boolean | null;
            /** @description Why it is skipped. It is recorded, and shown with the step and in the ledger. */
            reason: string;
            /** @description The step's name. */
            step: string;
        };
        /** @description What a step waits for: one of `duration`, `until`, `event` and `task`. A request may have only a duration or a time of day. */
        StepWait: {
            /**
             * @description With `previous`, it waits for the last earlier date on which `task` was due. Without `task`, that is the step's own task.
             * @example previous
             */
            date?: string | null;
            /**
             * @description How long it waits.
             * @example 10m
             */
            duration?: string | null;
            /** @description The name of an event. The first matching one since the run was created is the step's result. */
            event?: string | null;
            /** @description A CEL expression on `event`, `parameters` and `run.business_date` that must be true. */
            expression?: string | null;
            /** @description JSON Pointers into the event's payload, with the values that they must equal. A request may have an expression here. */
            filter?: {
                [key: string]: unknown;
            };
            /** @description The id or name of a task that must succeed for the run's business date. Its result is the step's. Responses contain the id. */
            task?: string | null;
            /**
             * @description A local time. It waits until the first such time from the run's scheduled time on, and succeeds at once if that has passed.
             * @example 06:00
             */
            until?: string | null;
            /** @description The step fails after this long. Required with `event` and `task`. */
            within?: string | null;
        };
        /**
         * @description Which outcomes of the steps that it needs make a step run.
         * @enum {string}
         */
        StepWhen: "succeeded" | "failed" | "always" | "none_failed";
        /**
         * @description The directory of a step in a task with a workspace.
         * @enum {string}
         */
        StepWorkspace: "shared" | "own" | "none";
        /** @description The response to a worker's output. */
        StoredOutput: {
            /**
             * Format: int64
             * @description The number of the attempt's lines that the responding node has. Send it as the next `from`.
             */
            stored: number;
        };
        /** @description The target of a leadership transfer. */
        Successor: {
            /**
             * Format: int64
             * @description The node ID. Default: the most up-to-date voter.
             */
            to?: number | null;
        };
        /** @description The suppressed occurrences of one task. */
        SuppressedOccurrences: {
            /** @description Whether there are more. Repeat the request to get them. */
            has_more: boolean;
            /** @description Whether this request has started a backfill of them. */
            is_backfilled: boolean;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
            /** @description Its name. */
            task_name: string;
            /** @description Their scheduled times, up to 10,000. */
            times: string[];
        };
        /**
         * @description The syntax of a cron expression.
         * @enum {string}
         */
        Syntax: "crontab" | "quartz";
        /** @description A task. It can be sent back unchanged: only the fields of its definition are read. */
        Task: {
            /**
             * @description What it does. A request may have `steps` instead, which is short for an action of type `workflow`, or
             *     `script` or `uses` with the other fields of a `process` or a `container` beside it.
             */
            action: components["schemas"]["Action"];
            /**
             * @description Names of calendars that restrict the schedule: an occurrence runs only if all of them allow it.
             *     An enforced calendar restricts every start, with any trigger.
             */
            calendars?: string[];
            /** @description Why the task cannot run although it is active, such as a disabled owner. Nothing starts at `next_fire_at` then. Only reads have it. */
            cannot_run?: string;
            circuit_breaker?: components["schemas"]["CircuitBreaker"] | null;
            /** @description When it was created. */
            created_at: string;
            /**
             * @description When an occurrence must have succeeded: a time of day in the trigger's zone, such as `09:00`, or a
             *     duration after the scheduled time, such as `2h`. A missed deadline raises `TaskOverdue` and stops
             *     nothing.
             * @example 09:00
             */
            deadline?: string | null;
            /** @description With a `once` trigger: the task is deleted this long after it has finished. Default: it is kept. */
            delete_after?: string | null;
            /**
             * @description What happens to an attempt whose worker is lost or whose outcome is unknown. Default: for a script, program or
             *     container without `retry`, `at_most_once`, otherwise `at_least_once`.
             */
            delivery?: components["schemas"]["Delivery"];
            /** @description A human-readable description. */
            description?: string;
            /** @description Nothing is due after this time. */
            end_at?: string | null;
            /**
             * @description Environment variables of all its scripts, programs and containers, unless they set the same name.
             * @example {
             *       "DAY": "{{run.date}}"
             *     }
             */
            env?: {
                [key: string]: string;
            } | null;
            /** @description How long an execution may take in total, from its fire to its end. Default: unlimited. */
            execution_timeout?: string | null;
            /**
             * Format: int32
             * @description The number of consecutive executions that failed permanently.
             */
            failures_in_a_row: number;
            /** @description Present while the task is held, or frozen by an enforced calendar. */
            hold?: components["schemas"]["TaskHold"];
            hosts?: components["schemas"]["TaskHosts"] | null;
            /**
             * Format: uuid
             * @description The task's permanent id.
             */
            id: string;
            /**
             * @description Values to copy from the execution's cause into the action's JSON, as a map from target to source
             *     JSON Pointer. Only with a trigger of type `event` or `after`.
             * @example {
             *       "/commit": "/event/payload/commit"
             *     }
             */
            inputs?: {
                [key: string]: string;
            };
            /** @description The maximum delay added to each occurrence. Default: `0s`. */
            jitter?: string;
            /** @description How long its artifacts are kept. Default: its `keep_executions`, or else `execution.keep_artifacts` of each node. */
            keep_artifacts?: string | null;
            /** @description How long its ended executions are kept. Default: `execution.keep_executions` of each node. */
            keep_executions?: string | null;
            /** @description The kind of work. Default: `generic`. */
            kind?: components["schemas"]["Kind"];
            /** @description Key-value pairs for organizing and filtering tasks. */
            labels?: {
                [key: string]: string;
            };
            last_execution: components["schemas"]["LastExecution"] | null;
            loan?: components["schemas"]["TaskLoan"] | null;
            /**
             * @description How long an attempt may be out of contact with the cluster, at least `5s`. Without `hosts`, it lets an
             *     attempt outlive the restart of its node, except under the packaged service. Default: `10m` with `hosts`.
             */
            lost_after?: string | null;
            /** @description Present if the definition has `***` in place of credentials, because the caller may not change the task. */
            masked?: boolean;
            /**
             * Format: int32
             * @description How many of its executions may run at once. Further ones wait in the queue.
             */
            max_concurrent?: number | null;
            /**
             * Format: int32
             * @description The task is finished after this many fires.
             */
            max_runs?: number | null;
            /** @description What happens to occurrences that were not fired in time. */
            misfire?: components["schemas"]["Misfire"];
            /** @description A human-readable name. */
            name: string;
            /** @description The next scheduled time. */
            next_fire_at: string | null;
            /** @description Present if the task has pending timers: when the first is due. */
            next_timer_at?: string | null;
            /** @description Present if the task has `offline` but nothing can be lent to its host: the reason. */
            no_loan_reason?: string | null;
            /**
             * @description Notifications that cover this task regardless of their task filter.
             * @example [
             *       "qa"
             *     ]
             */
            notify?: string[];
            /**
             * @description How long the task's agent keeps to the schedule without the cluster, from `1m` to `31d`. `hosts.names`
             *     must name exactly that agent. Default: it starts nothing without the cluster.
             */
            offline?: string | null;
            /**
             * @description What happens when it is due while an earlier execution is open. Default: a task whose triggers are all
             *     schedules has `skip`, unless its `misfire` is `run_all`. Any other task has `queue_all`.
             */
            overlap?: components["schemas"]["Overlap"];
            /** @description Who created it. */
            owner: string;
            /**
             * @description Values that each execution gets from its requester, its cause or their defaults. The action refers to
             *     them as `{{parameters.NAME}}`.
             */
            parameters?: components["schemas"]["TaskParameters"];
            /**
             * Format: int32
             * @description The task is paused after this many consecutive executions have failed permanently.
             */
            pause_after_failures?: number | null;
            /** @description Present in the response to a pause. */
            pause_effect?: components["schemas"]["PauseEffect"];
            /** @description Why it is paused, if it is. */
            pause_reason: string | null;
            /** @description When the task resumes automatically, if set. */
            paused_until: string | null;
            /**
             * Format: int64
             * @description Present if the task has pending timers: their number.
             */
            pending_timers?: number | null;
            per_key?: components["schemas"]["PerKey"] | null;
            /**
             * Format: int32
             * @description From 0 (lowest) to 9. Default: `5`.
             */
            priority?: number;
            /** @description How long an execution may wait each time for a worker or for its turn. Default: unlimited. */
            queue_timeout?: string | null;
            /**
             * @description Shares of pools that an execution holds while it runs.
             * @example {
             *       "staging": 1
             *     }
             */
            resources?: {
                [key: string]: number;
            };
            /** @description Present in the response to a resume, if an occurrence was due during the pause. */
            resume_effect?: components["schemas"]["ResumeEffect"];
            /** @description How failed attempts are retried. A request may have the number of attempts instead. Default: a single attempt. */
            retry?: components["schemas"]["Retry"];
            /** @description Nothing is due before this time. */
            start_at?: string | null;
            /** @description Whether it fires. `active` or `paused` can be requested. Default for a new task: `active`. */
            state?: components["schemas"]["State"];
            /** @description The tenant. */
            tenant: string;
            /**
             * @description How long one attempt may take, at most `7d`. Default: `6h` for a script, program or container, the grace period for a
             *     monitor, and otherwise `5m`.
             */
            timeout?: string;
            /** @description The title of each run, such as `{{parameters.commit}}`. It may refer to parameters and to the run. */
            title?: string | null;
            /**
             * @description When it runs. A request may have a list of schedules and events, which is short for a trigger of type `schedules`, or none for a
             *     manual task.
             */
            trigger: components["schemas"]["Trigger"];
            /** @description When its definition or state last changed. */
            updated_at: string;
            /** @description `failed` or `missing`, if the task has such an occurrence among the open problems. Only reads have it, and not while the ledger is catching up. */
            verdict?: string;
            /**
             * Format: int32
             * @description Increases with each change to the definition.
             */
            version: number;
            /** @description In responses to a create or update: warnings about input that was accepted but is probably unintended. */
            warnings?: string[];
            workspace?: components["schemas"]["TaskWorkspace"] | null;
        };
        /**
         * @description The desired state of tasks. At most 512 may differ from the current state, with 240 KiB of definitions
         *     in total, unless `split` is set.
         */
        TaskChanges: {
            /** @description The ids of tasks to delete. Unknown ids are ignored. */
            delete?: string[];
            /**
             * @description Delete a task even if it has pending timers or unfinished jobs, and remove a parameter even if one of
             *     them has a value for it. Default: `false`.
             */
            force?: boolean;
            /**
             * @description Validate all changes together, and then make them in as many atomic steps as they need, predecessors first. If a
             *     concurrent change makes a step fail, the earlier ones stay, and repeating the request makes the rest. The request
             *     ignores an idempotency key, and returns only the warnings about what the changes break. Default: `false`.
             */
            split?: boolean;
            /** @description Tasks to create or replace by name, in any order. They may depend on each other. */
            tasks?: components["schemas"]["TaskDefinition"][];
        };
        /** @description The changes that were applied, or would be in a dry run. */
        TaskChangesResult: {
            /** @description The ids of the tasks that were replaced. */
            changed: string[];
            /** @description The ids of the new tasks; those of a dry run are never used. */
            created: string[];
            /** @description The ids of the tasks that were deleted. */
            deleted: string[];
            /** @description Warnings about input that was accepted but is probably unintended. */
            warnings: string[];
        };
        /** @description The writable fields of a task. */
        TaskDefinition: {
            /**
             * @description What it does. A request may have `steps` instead, which is short for an action of type `workflow`, or
             *     `script` or `uses` with the other fields of a `process` or a `container` beside it.
             */
            action: components["schemas"]["Action"];
            /**
             * @description Names of calendars that restrict the schedule: an occurrence runs only if all of them allow it.
             *     An enforced calendar restricts every start, with any trigger.
             */
            calendars?: string[];
            circuit_breaker?: components["schemas"]["CircuitBreaker"] | null;
            /**
             * @description When an occurrence must have succeeded: a time of day in the trigger's zone, such as `09:00`, or a
             *     duration after the scheduled time, such as `2h`. A missed deadline raises `TaskOverdue` and stops
             *     nothing.
             * @example 09:00
             */
            deadline?: string | null;
            /** @description With a `once` trigger: the task is deleted this long after it has finished. Default: it is kept. */
            delete_after?: string | null;
            /**
             * @description What happens to an attempt whose worker is lost or whose outcome is unknown. Default: for a script, program or
             *     container without `retry`, `at_most_once`, otherwise `at_least_once`.
             */
            delivery?: components["schemas"]["Delivery"];
            /** @description A human-readable description. */
            description?: string;
            /** @description Nothing is due after this time. */
            end_at?: string | null;
            /**
             * @description Environment variables of all its scripts, programs and containers, unless they set the same name.
             * @example {
             *       "DAY": "{{run.date}}"
             *     }
             */
            env?: {
                [key: string]: string;
            } | null;
            /** @description How long an execution may take in total, from its fire to its end. Default: unlimited. */
            execution_timeout?: string | null;
            hosts?: components["schemas"]["TaskHosts"] | null;
            /**
             * @description Values to copy from the execution's cause into the action's JSON, as a map from target to source
             *     JSON Pointer. Only with a trigger of type `event` or `after`.
             * @example {
             *       "/commit": "/event/payload/commit"
             *     }
             */
            inputs?: {
                [key: string]: string;
            };
            /** @description The maximum delay added to each occurrence. Default: `0s`. */
            jitter?: string;
            /** @description How long its artifacts are kept. Default: its `keep_executions`, or else `execution.keep_artifacts` of each node. */
            keep_artifacts?: string | null;
            /** @description How long its ended executions are kept. Default: `execution.keep_executions` of each node. */
            keep_executions?: string | null;
            /** @description The kind of work. Default: `generic`. */
            kind?: components["schemas"]["Kind"];
            /** @description Key-value pairs for organizing and filtering tasks. */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description How long an attempt may be out of contact with the cluster, at least `5s`. Without `hosts`, it lets an
             *     attempt outlive the restart of its node, except under the packaged service. Default: `10m` with `hosts`.
             */
            lost_after?: string | null;
            /**
             * Format: int32
             * @description How many of its executions may run at once. Further ones wait in the queue.
             */
            max_concurrent?: number | null;
            /**
             * Format: int32
             * @description The task is finished after this many fires.
             */
            max_runs?: number | null;
            /** @description What happens to occurrences that were not fired in time. */
            misfire?: components["schemas"]["Misfire"];
            /** @description A human-readable name. */
            name: string;
            /**
             * @description Notifications that cover this task regardless of their task filter.
             * @example [
             *       "qa"
             *     ]
             */
            notify?: string[];
            /**
             * @description How long the task's agent keeps to the schedule without the cluster, from `1m` to `31d`. `hosts.names`
             *     must name exactly that agent. Default: it starts nothing without the cluster.
             */
            offline?: string | null;
            /**
             * @description What happens when it is due while an earlier execution is open. Default: a task whose triggers are all
             *     schedules has `skip`, unless its `misfire` is `run_all`. Any other task has `queue_all`.
             */
            overlap?: components["schemas"]["Overlap"];
            /**
             * @description Values that each execution gets from its requester, its cause or their defaults. The action refers to
             *     them as `{{parameters.NAME}}`.
             */
            parameters?: components["schemas"]["TaskParameters"];
            /**
             * Format: int32
             * @description The task is paused after this many consecutive executions have failed permanently.
             */
            pause_after_failures?: number | null;
            per_key?: components["schemas"]["PerKey"] | null;
            /**
             * Format: int32
             * @description From 0 (lowest) to 9. Default: `5`.
             */
            priority?: number;
            /** @description How long an execution may wait each time for a worker or for its turn. Default: unlimited. */
            queue_timeout?: string | null;
            /**
             * @description Shares of pools that an execution holds while it runs.
             * @example {
             *       "staging": 1
             *     }
             */
            resources?: {
                [key: string]: number;
            };
            /** @description How failed attempts are retried. A request may have the number of attempts instead. Default: a single attempt. */
            retry?: components["schemas"]["Retry"];
            /** @description Nothing is due before this time. */
            start_at?: string | null;
            /** @description Whether it fires. `active` or `paused` can be requested. Default for a new task: `active`. */
            state?: components["schemas"]["State"];
            /**
             * @description How long one attempt may take, at most `7d`. Default: `6h` for a script, program or container, the grace period for a
             *     monitor, and otherwise `5m`.
             */
            timeout?: string;
            /** @description The title of each run, such as `{{parameters.commit}}`. It may refer to parameters and to the run. */
            title?: string | null;
            /**
             * @description When it runs. A request may have a list of schedules and events, which is short for a trigger of type `schedules`, or none for a
             *     manual task.
             */
            trigger: components["schemas"]["Trigger"];
            workspace?: components["schemas"]["TaskWorkspace"] | null;
        };
        /** @description The statistics of one task. */
        TaskFigures: {
            /** @description The execution statistics. */
            figures: components["schemas"]["Figures"];
            /** @description The task. */
            task_id: string;
            /** @description Its name; null if it was deleted. */
            task_name: string | null;
        };
        /** @description Why the executions of a task do not begin. */
        TaskHold: {
            /** @description The calendar's name. */
            calendar?: string | null;
            /** @description `held` for a pause with a hold, or else `calendar` for an enforced calendar. */
            reason: string;
            /** @description The calendar forbids the task at least until this time. */
            until?: string | null;
        };
        /** @description The hosts that run an action. Without `match` and `names`, every agent matches. */
        TaskHosts: {
            /**
             * @description With `run: each`, the sizes of consecutive batches, as numbers of hosts or percentages such as `25%`. The
             *     last size repeats. Default: all hosts at once.
             * @example [
             *       1,
             *       "25%"
             *     ]
             */
            batch?: unknown[] | null;
            /** @description What happens when the host is offline, drained or unknown. Default: `wait`. */
            if_offline?: components["schemas"]["IfOffline"];
            /**
             * @description The labels that a host must have.
             * @example {
             *       "role": "web"
             *     }
             */
            match?: {
                [key: string]: string;
            };
            /** @description The names that a host may have. A node is named `node-ID`. With `batch`, they must be sorted. Default: any. */
            names?: string[] | null;
            order?: components["schemas"]["HostOrder"] | null;
            /** @description Whether the least busy matching host runs the action, or each of them. Default: `one`. */
            run?: components["schemas"]["RunOn"];
            /**
             * Format: int32
             * @description With `run: each`, no further host starts after this many have failed. Default: `1` with `batch`, otherwise no limit.
             */
            stop_after_failures?: number | null;
            /**
             * @description With `if_offline: wait`, how long an execution waits for its host. Default: `queue_timeout`, or else `1h`
             *     with `run: each` and unlimited with `run: one`.
             */
            wait?: string | null;
        };
        /** @description The occurrences of a task with `offline` that its host starts without the cluster. */
        TaskLoan: {
            /** @description The agent that holds the loan. */
            host: string;
            /** @description Whether the host must return the loan. A change or a pause of the task takes effect when it has. */
            recalled: boolean;
            /**
             * Format: int32
             * @description The number of lent occurrences that are due, and that the host has not reported.
             */
            unreported: number;
            /** @description The end of the loan. */
            until: string;
        };
        /**
         * @description Parameters by name. Each is a JSON Schema (draft 2020-12, without `$ref`), with two optional keywords:
         *     `default`, which may refer to the run, and `from`, a JSON Pointer to its value in the cause, such as `/scheduled_at` or
         *     `/event/payload/commit`, or in the task's last successful run, such as `/previous/result/last_id`. One with `secret: true` is
         *     a string that is encrypted and never returned. One of `type: file` is uploaded, and a program gets its path.
         */
        TaskParameters: {
            [key: string]: Record<string, unknown>;
        };
        /** @description The planned effect of writing a task by name. */
        TaskPlan: {
            /** @description The planned change. */
            change: components["schemas"]["Change"];
            /** @description The task as it would be. */
            task: components["schemas"]["TaskDefinition"];
            /** @description Warnings about input that would be accepted but is probably unintended. */
            warnings: string[];
        };
        /** @description What saving one task would do. It has either `change` or `problem`. */
        TaskPlanSummary: {
            /** @description The planned change. */
            change?: components["schemas"]["Change"];
            /** @description The fields in which the existing task differs. */
            fields: components["schemas"]["ChangedTaskField"][];
            /** @description The id of the task, if it exists. */
            id?: string;
            /** @description Whether the task would be paused. */
            paused: boolean;
            /** @description Why the task would be refused: problem details, with pointers into that task. */
            problem?: Record<string, unknown>;
            /** @description Warnings about input that would be accepted but is probably unintended. */
            warnings: string[];
        };
        /** @description The plans for several tasks. */
        TaskPlans: {
            /** @description One for each task of the request, in its order. */
            plans: components["schemas"]["TaskPlanSummary"][];
        };
        /** @description Selects the tasks that match all given criteria. An empty scope selects every task. */
        TaskScope: {
            /** @description Tasks of one of these kinds. */
            kinds?: string[];
            /** @description Tasks with all of these labels. */
            labels?: {
                [key: string]: string;
            };
            /** @description Tasks with one of these names. */
            names?: string[];
            /** @description Only tasks that list this notification in their `notify`. */
            opt_in?: boolean;
        };
        /** @description One version of a task's definition. */
        TaskVersion: {
            /** @description When it took effect. */
            at: string;
            /** @description Who wrote it. */
            by: string;
            /** @description The fields that differ from the previous version. Null for the oldest known version. */
            changed: string[] | null;
            /** @description The definition. Credentials are masked for callers who may not change the task. */
            definition: components["schemas"]["TaskDefinition"];
            /** @description Present if the definition has `***` in place of credentials, because the caller may not change the task. */
            masked?: boolean;
            /**
             * Format: int32
             * @description The version, starting at 1.
             */
            version: number;
        };
        /** @description A directory on one host that the programs and containers of a run share. A request may have `true` for an empty one. */
        TaskWorkspace: {
            /**
             * Format: int32
             * @description How many commits are fetched; 0 for all, with every branch and tag. Default: 1.
             */
            depth?: number | null;
            /** @description The URL of a repository to check out. Its path may refer to parameters. */
            git?: string | null;
            /** @description The accepted host keys of an SSH repository, as lines of a `known_hosts` file. Default: those of the job's user. */
            known_hosts?: string | null;
            /** @description Whether the files of Git LFS are fetched. Default: they are, if the repository has any. */
            lfs?: boolean | null;
            /** @description A branch, a tag, a full ref or a commit. It may refer to parameters. Default: the default branch. */
            ref?: string | null;
            /** @description The private key for an SSH repository, as `{{secrets.NAME}}`. Default: the keys of the job's user. */
            ssh_key?: string | null;
            /** @description Whether submodules are fetched, recursively. Default: they are not, and the checkout says so. */
            submodules?: boolean | null;
            /** @description The password for an HTTP repository, as `{{secrets.NAME}}`. */
            token?: string | null;
        };
        /** @description The tasks to plan. */
        TasksToPlan: {
            /** @description Settings that will be written or deleted with them. The request is refused if the caller may not change one. */
            settings?: components["schemas"]["SettingToPlan"][];
            /** @description Up to 10,000 tasks. Each is planned by itself, against the stored tasks. */
            tasks?: components["schemas"]["TaskDefinition"][];
        };
        /** @description A Microsoft Teams workflow that posts the messages it receives. */
        TeamsChannel: {
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "teams";
            /** @description The workflow URL, which is itself a secret. */
            url: string;
        };
        /** @description A tenant and where it lives. */
        Tenant: {
            /** @description The shards on which moves have left a copy of its history. */
            copies_on: string[];
            load: components["schemas"]["TenantLoad"] | null;
            /** @description Its name, as in its tokens. */
            name: string;
            /** @description Whether it is still paused after an import. */
            paused: boolean;
            /** @description How far its last move is. */
            phase: components["schemas"]["TenantPhase"];
            /** @description The name of its cluster. */
            shard: string;
            /** @description The target, during a move. */
            target: string | null;
        };
        /** @description The forecast for one tenant. */
        TenantForecast: {
            peak: components["schemas"]["LoadPeak"] | null;
            /** @description The name. */
            tenant: string;
            /**
             * Format: int64
             * @description The number of fires.
             */
            total: number;
        };
        /** @description The state of an import after a step. */
        TenantImport: {
            /** @description Whether this was the last step, so that the tenant now exists. */
            complete: boolean;
            /**
             * Format: int64
             * @description Identifies this import. Send it with each following step.
             */
            epoch: number;
            /** @description After the last step without `again`, the work that will not run by itself, for up to 1,000 tasks. */
            left_out?: components["schemas"]["LeftOutWork"][];
            /** @description After the last step, the secrets, notifications and hooks that the node's master keys cannot decrypt. */
            undecryptable: components["schemas"]["Undecryptable"][];
        };
        /** @description A page of the tenants of all shards. */
        TenantList: {
            /** @description The tenants on this page. */
            items: components["schemas"]["Tenant"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
            /** @description All shards, the responding one first. */
            shards: components["schemas"]["Shard"][];
        };
        /** @description A tenant's load on its shard. */
        TenantLoad: {
            /**
             * Format: int64
             * @description The mean rate of executions over the last 15 to 30 minutes; null if the node cannot read its history.
             */
            fires_per_hour: number | null;
            /**
             * Format: int64
             * @description The number of unfinished executions.
             */
            open_executions: number;
            /**
             * Format: int64
             * @description The size of the tenant's events on one node's disk, in bytes.
             */
            stored_bytes: number;
            /**
             * Format: int64
             * @description The number of tasks.
             */
            tasks: number;
            /**
             * Format: int64
             * @description The number of pending timers.
             */
            timers: number;
        };
        /** @description A tenant's last move. */
        TenantMove: {
            /**
             * Format: int64
             * @description The attempts that still run on the source's nodes after the handover.
             */
            attempts_on_source: number;
            /**
             * Format: int64
             * @description The sequence number of the last event that the target is known to have.
             */
            copied_events: number;
            /**
             * Format: int64
             * @description Grows with each move of the tenant; 0 before the first.
             */
            epoch: number;
            /**
             * Format: int64
             * @description The sequence number of the tenant's last event.
             */
            events: number;
            /** @description How far the move is. */
            phase: components["schemas"]["TenantPhase"];
            /** @description What the move is waiting for, or why it was aborted. */
            problem: string | null;
            /** @description The shard that has the tenant. It changes at the takeover. */
            shard: string;
            /** @description The source, during a move. */
            source: string | null;
            /** @description The target, during a move and in the response to a request for one. */
            target: string | null;
            /** @description In the response to a request for a move: what may not work on the target. */
            warnings?: string[];
        };
        /**
         * @description How far a tenant's last move is.
         * @enum {string}
         */
        TenantPhase: "unmoved" | "copying" | "handed_over" | "draining" | "completed" | "aborted" | "importing" | "deleted" | "unknown";
        /** @description The result of one test case in one execution. */
        TestCase: {
            /**
             * Format: int32
             * @description The number of attempts that ran it.
             */
            attempts: number;
            /**
             * Format: int64
             * @description Its duration in the last attempt that ran it; null if the report has none.
             */
            duration_ms: number | null;
            /**
             * Format: uuid
             * @description The execution that ran it. In a workflow, that of the step or matrix item.
             */
            execution_id: string;
            /** @description Its name after those of its suites, which identifies it in its step and matrix item. */
            full_name?: string;
            /** @description The matrix item; null without a matrix. */
            matrix: Record<string, unknown> | null;
            /** @description Its last failure, or why it was skipped. */
            message: string | null;
            /** @description `classname::name` from the report. */
            name: string;
            /** @description The scheduled time of the execution, or of its run. */
            scheduled_at: string;
            /** @description Its status after all attempts. */
            status: components["schemas"]["TestStatus"];
            /** @description The step's name; null outside a workflow. */
            step: string | null;
        };
        /** @description One test case over the runs. */
        TestCaseTrend: {
            /** @description The commit in the run since which it fails; null if `last_good_commit` is. */
            first_bad_commit?: string | null;
            /** @description Its group. */
            group: components["schemas"]["TestGroup"];
            /** @description The case in the last run in which it failed. */
            last_failure: components["schemas"]["TestCase"];
            /** @description If it fails: the workspace's commit in the last run in which it passed. */
            last_good_commit?: string | null;
            /** @description Its status in each of `runs`; null if the run did not report it. */
            results: (components["schemas"]["TestStatus"] | null)[];
            /** @description The positions in `runs` at which it failed until a manual retry. */
            retried?: number[];
            /** @description The position in `runs` since which it fails or passes, or at which it was last flaky. */
            since: number;
        };
        /** @description The test cases whose messages differ only in numbers and ids. */
        TestCause: {
            /** @description Pass as `cause` to list the cases. */
            cause: string;
            /** @description The full name of one case. */
            example: string;
            /** @description The cases that failed in the end. */
            failed: number;
            /** @description The cases that passed on a retry. */
            flaky: number;
            /** @description The main line of the messages, with `<*>` for numbers and ids; empty for cases without a message. */
            pattern: string;
        };
        /** @description Numbers of test cases. */
        TestCounts: {
            /** @description Cases that failed in the end. */
            failed: number;
            /** @description Cases that failed and then passed. */
            flaky: number;
            /** @description Cases that passed in the end, including the flaky ones. */
            passed: number;
            /** @description Cases that did not run. */
            skipped: number;
            /** @description The sum of `passed`, `failed` and `skipped`. */
            total: number;
        };
        /** @description The quarantine of a test case, or the exclusion of a run from flakiness. */
        TestExemption: {
            /** @description Who last set it. */
            by: string;
            /** @description The full name of the quarantined case. */
            case: string | null;
            /**
             * Format: uuid
             * @description The execution of the excluded run.
             */
            execution_id: string | null;
            /** @description Whether `until` has passed, so that the case fails runs again. */
            expired: boolean;
            /**
             * Format: int64
             * @description The number of that run.
             */
            number: number | null;
            /** @description A human-readable reason. */
            reason: string;
            /** @description When it began. */
            since: string;
            /** @description When the quarantine expires. */
            until: string | null;
        };
        /**
         * @description What has become of a test case that failed at least once.
         * @enum {string}
         */
        TestGroup: "newly_failing" | "still_failing" | "flaky" | "fixed";
        /** @description Numbers of test cases by group. */
        TestGroupCounts: {
            /** @description Cases that pass again. */
            fixed: number;
            /** @description Cases that passed on a retry, or keep changing between runs. */
            flaky: number;
            /** @description Cases that began to fail in the last 7 runs. */
            newly_failing: number;
            /** @description The other cases of the latest run. */
            others: number;
            /** @description Cases that have failed for longer. */
            still_failing: number;
        };
        /** @description The results of one test case in a task's latest executions. */
        TestHistory: {
            /** @description The number of executions with test results that were read. */
            executions: number;
            /** @description Its results, newest first: one for each execution, step and matrix item that reported it. */
            items: components["schemas"]["TestCase"][];
            /** @description Why the results may be incomplete. */
            problems: string[];
        };
        /** @description A page of an execution's test cases, merged across its attempts. */
        TestResults: {
            /** @description The numbers of all cases, whatever the filter and the page. */
            counts: components["schemas"]["TestCounts"];
            /** @description The cases on this page: failed ones first, then flaky, passed and skipped ones. */
            items: components["schemas"]["TestCase"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
            /** @description Why the results may be incomplete, such as a missing report or an unreachable node. */
            problems: string[];
        };
        /** @description The totals of one run. */
        TestRun: {
            /** @description The commit of its workspace. */
            commit?: string | null;
            counts?: components["schemas"]["TestCounts"] | null;
            /**
             * Format: int64
             * @description How long it took.
             */
            duration_ms?: number | null;
            /** @description Why it is excluded from flakiness; null if it is not. */
            exclusion?: string | null;
            /**
             * Format: uuid
             * @description Its execution, which retention may have removed.
             */
            execution_id: string;
            first_counts?: components["schemas"]["TestCounts"] | null;
            /** @description Whether the results of a step or attempt are missing, so that the counts say too little. */
            is_incomplete: boolean;
            /**
             * Format: int64
             * @description Its number among the runs of its task.
             */
            number?: number | null;
            /** @description The full names of the cases that have failed in quarantine. */
            quarantined?: string[];
            /** @description Its scheduled time. */
            scheduled_at: string;
            /** @description The status of its execution. */
            status: string;
            /** @description Its title. */
            title?: string | null;
            /** @description How many cases usually run; null unless far fewer did here. */
            usual_cases?: number | null;
        };
        /**
         * @description The status of a test case after all attempts.
         * @enum {string}
         */
        TestStatus: "failed" | "flaky" | "passed" | "skipped";
        /** @description The test results of a run in the context of its task's history. */
        TestSummary: {
            /** @description With `causes=true`, the 50 most frequent causes of the execution's failed and flaky cases. */
            causes: components["schemas"]["TestCause"][];
            /** @description The notable parts of both as sentences, whose wording may change. */
            notes: string[];
            /** @description The cases of its task that are quarantined now. */
            quarantined: components["schemas"]["QuarantinedTest"][];
            run?: components["schemas"]["TestRun"] | null;
        };
        /** @description The test results of a task's latest runs. */
        TestTrend: {
            /** @description The numbers of all cases by group, whatever the filter and the page. */
            groups: components["schemas"]["TestGroupCounts"];
            /** @description The cases on this page, by group. Each step and matrix item counts separately. */
            items: components["schemas"]["TestCaseTrend"][];
            /** @description Pass as `cursor` to get the next page; null on the last page. */
            next_cursor?: string | null;
            /** @description Why the results may be incomplete. */
            problems: string[];
            /** @description The cases that are quarantined now. */
            quarantined?: components["schemas"]["QuarantinedTest"][];
            /** @description The runs, from the oldest. */
            runs: components["schemas"]["TestRun"][];
        };
        /** @description The statistics of one time step. */
        TimeStep: {
            /** @description The start time. */
            at: string;
            /** @description The execution statistics. */
            figures: components["schemas"]["Figures"];
        };
        /** @description A pending timer. */
        Timer: {
            /** @description When it fires. */
            at: string;
            /** @description The id that its execution will have, unless it is replaced or cancelled. */
            execution_id: string;
            /** @description When the first of the pending timers that it replaced was set, or else when it was. `max_delay` counts from here. */
            first_set_at: string;
            /** @description Its key. */
            key: string;
            /** @description The given values of the task's parameters, without defaults. Null if none was given. */
            parameters?: Record<string, unknown> | null;
            /** @description Who set it. */
            set_by: string;
            /** @description The id of its task. */
            task_id: string;
        };
        /** @description When a timer fires, and with which values. */
        TimerSetting: {
            /** @description When it fires. A time in the past means now. */
            at?: string | null;
            /**
             * @description The delay from now, by the cluster's clock. Give either this or `at`.
             * @example 30m
             */
            in?: string | null;
            /** @description It fires at most this long after the first of the pending timers that replaced each other was set. */
            max_delay?: string | null;
            /** @description Values for the task's parameters, by name. Omitted ones get their defaults. */
            parameters?: unknown;
        };
        /** @description When one of its timers is due. Clients set them under `/timers` of the task. */
        TimerTrigger: {
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "timer";
        };
        /** @description The result of setting many timers. */
        TimersSet: {
            /** @description Timers whose key was not pending. */
            created: number;
            /** @description Timers that replaced a pending one. */
            replaced: number;
        };
        /** @description The token to revoke. */
        TokenToRevoke: {
            /**
             * @description When the token expires, after which the revocation can be discarded.
             * @example 2026-03-01T02:00:00Z
             */
            expires_at?: string | null;
            /** @description The token's `jti`. */
            jti: string;
        };
        /** @description A delivery. */
        Told: {
            /** @description The time of the delivery. */
            at: string;
            /** @description Why other messages were abandoned, if any were. */
            error: string | null;
            /**
             * Format: int32
             * @description The number of messages accepted.
             */
            messages: number;
        };
        /** @description When a task runs. */
        Trigger: components["schemas"]["CronTrigger"] | components["schemas"]["IntervalTrigger"] | components["schemas"]["OnceTrigger"] | components["schemas"]["EventTrigger"] | components["schemas"]["AfterTrigger"] | components["schemas"]["ManualTrigger"] | components["schemas"]["RruleTrigger"] | components["schemas"]["TimerTrigger"] | components["schemas"]["SchedulesTrigger"];
        /**
         * @description What triggered an execution.
         * @enum {string}
         */
        TriggeredBy: "schedule" | "manual" | "timer" | "event" | "after" | "backfill" | "monitor" | "step" | "call";
        /** @description A value that cannot be decrypted. */
        Undecryptable: {
            /** @description `secret`, `notification` or `hook`. */
            kind: string;
            /** @description The name. */
            name: string;
            /** @description Why it cannot be decrypted. */
            reason: string;
            /** @description Its tenant. */
            tenant: string;
        };
        /** @description A message that is no longer retried. */
        UndeliveredMessage: {
            /** @description When delivery was abandoned. */
            abandoned_at: string;
            /**
             * Format: int64
             * @description The number of its events.
             */
            count: number;
            /** @description Its destination. */
            destination: components["schemas"]["Destination"];
            /** @description The last error. */
            error: string;
            /**
             * @description The type of its events.
             * @example TaskFailed
             */
            event: string;
            /**
             * Format: int64
             * @description Its number, by which it is resent.
             */
            number: number;
            /** @description Its title. */
            title: string;
        };
        /** @description What an undo did, or would do. */
        Undo: {
            /** @description Whether a requested backfill was refused, or lacks occurrences that may not have run. The notes say why. */
            is_backfill_incomplete?: boolean;
            /** @description What cannot be brought back. */
            notes: string[];
            /** @description What is reverted; nothing if the change has been undone already. */
            parts: components["schemas"]["ChangePart"][];
            /** @description The occurrences that did not run because of the change, and have not run since. */
            suppressed: components["schemas"]["SuppressedOccurrences"][];
            /** @description The callers, pending timers and queued jobs that the undo breaks. */
            warnings?: string[];
        };
        /** @description A task that an event has reached, but not started. */
        UnstartedTask: {
            /**
             * Format: uuid
             * @description The execution that records the failure or the skip.
             */
            execution_id: string;
            /** @description Why it did not start. */
            reason: string;
            /**
             * Format: uuid
             * @description The task's id.
             */
            task_id: string;
            /** @description The task's name; null if the publisher may not read the task. */
            task_name: string | null;
        };
        /** @description An upcoming fire. */
        UpcomingFire: {
            /** @description The scheduled time. */
            at: string;
            /** @description The task's kind. */
            kind: components["schemas"]["Kind"];
            /** @description The task's name. */
            name: string;
            /**
             * Format: uuid
             * @description The task.
             */
            task_id: string;
        };
        /** @description A stored file. The whole object is the value of a parameter of `type: file`. */
        UploadedFile: {
            /**
             * Format: int64
             * @description Its size.
             */
            bytes: number;
            /** @description The name that a program gets the file under. */
            name: string;
            /** @description The digest of its content. */
            sha256: string;
            /** @description Says where it is stored. */
            upload: string;
        };
        /** @description The user to disable. */
        UserToDisable: {
            /** @description Disables a subject that the tenant does not know. A tenant with invited users refuses that otherwise. */
            force?: boolean;
            /**
             * @description The names of those of their API keys that keep working. The others are suspended.
             * @example [
             *       "ci"
             *     ]
             */
            keep_keys?: string[];
            /**
             * @description The `sub` of their tokens; `key:NAME` for an API key.
             * @example ada
             */
            subject: string;
        };
        /** @description A reason for waiting. */
        Wait: {
            /** @description A human-readable description. */
            detail: string;
            /** @description The execution that waits, or is waited for. */
            execution_id: string | null;
            /**
             * @description `instant`, `due`, `trigger`, `suppressed`, `paused`, `finished`, `no_worker` or `owner_disabled`; for
             *     an execution, `overlap`, `queued`, `workers_busy`, `no_worker`, `retry` or `running`. With
             *     `hosts`, also `host_unknown`, `host_offline`, `host_drained`, `host_not_allowed` or `hosts_busy`.
             *     Both can wait for `held` or `calendar`, and a job for `delay`, `key` or `handed_back`.
             *     A step can have `wait` or `poll`, and a join by date or a task of a rerun `date`.
             */
            reason: string;
        };
        /** @description The labels of an agent. */
        WantedAgentLabels: {
            /**
             * @description They replace all of its labels.
             * @example {
             *       "role": "web"
             *     }
             */
            labels: {
                [key: string]: string;
            };
        };
        /** @description A request to create an API key. */
        WantedApiKey: {
            /**
             * @description The operation ids that the key may call. If empty, all that its roles allow.
             * @example [
             *       "run_task",
             *       "get_execution"
             *     ]
             */
            calls?: string[];
            /**
             * @description The key's lifetime. Default: until it is revoked.
             * @example 90d
             */
            expires_in?: string | null;
            /**
             * @description The key can only access tasks whose every `hosts.match` includes all of these labels. With `labels`, it can
             *     also access tasks without `hosts`.
             * @example {
             *       "role": "web"
             *     }
             */
            host_labels?: {
                [key: string]: string;
            };
            /**
             * @description The key can only access tasks that have all of these labels.
             * @example {
             *       "team": "qa"
             *     }
             */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description The name: 1 to 128 letters, digits, `-`, `_` and `.`
             * @example ci
             */
            name: string;
            /** @description The queues that the key may lease from. A key with queues or labels can access nothing else. */
            queues?: string[];
            /**
             * @description The key's roles, which may not grant more than its creator has. Without any, only its grants apply.
             * @example [
             *       "editor"
             *     ]
             */
            roles: string[];
        };
        /**
         * @description The states that can be set manually.
         * @enum {string}
         */
        WantedBreakerState: "closed" | "open";
        /** @description A decision on an approval. */
        WantedDecision: {
            /**
             * @description One line of text, which is recorded with the decision.
             * @example change 4711
             */
            comment?: string | null;
            /** @description The `digest` of the approval as it was reviewed. If the approval has another, the request is refused. */
            digest?: string | null;
            /** @description Values for the parameters that the approval `asks_for`. Omitted ones get their defaults. A rejection has none. */
            parameters?: {
                [key: string]: unknown;
            } | null;
        };
        /** @description The end and the reason of a drain. They replace those of an earlier one. */
        WantedDrain: {
            /** @description A human-readable explanation. */
            reason?: string | null;
            /** @description When the agent is undrained automatically. If omitted, it stays drained until it is undrained. */
            until?: string | null;
        };
        /** @description A role on the tasks that have certain labels. */
        WantedGrant: {
            /**
             * @description The role applies to the tasks that have all of these labels; at least one.
             * @example {
             *       "job": "patch"
             *     }
             */
            labels: {
                [key: string]: string;
            };
            /**
             * @description `runner`, or any role that reads tasks. Only its permissions on tasks and on settings with labels are granted.
             * @example runner
             */
            role: string;
            /**
             * @description A user's `sub`, `key:NAME` for an API key, or `group:NAME` for a group of the identity provider.
             * @example ada
             */
            subject: string;
        };
        /** @description A request to invite a user. */
        WantedInvitation: {
            /**
             * @description How long they have access. Default: `90d`.
             * @example 30d
             */
            expires_in?: string | null;
            /**
             * @description Their groups, at most 20. They get the grants of `group:NAME`, which the caller must be able to give.
             * @example [
             *       "maps"
             *     ]
             */
            groups?: string[];
            /**
             * @description The `sub` of their tokens: 1 to 128 letters, digits, `-`, `_`, `.`, `@` and `+`.
             * @example ada
             */
            name: string;
            /**
             * @description Their roles, which the caller must have. Without any, only grants apply.
             * @example [
             *       "editor"
             *     ]
             */
            roles: string[];
        };
        /** @description A request to create a join token. */
        WantedJoinToken: {
            /**
             * @description Its lifetime, at most 366 days. Default: `1h`.
             * @example 1h
             */
            expires?: string | null;
            /**
             * @description The labels of the agents that join with it.
             * @example {
             *       "role": "web"
             *     }
             */
            labels?: {
                [key: string]: string;
            };
            /**
             * @description The names that they may have. Without it, any name that no agent has had and no task selects.
             * @example [
             *       "db-1"
             *     ]
             */
            names?: string[];
            /**
             * Format: int32
             * @description How many agents may join with it. Default: the number of names, or 1.
             */
            uses?: number | null;
        };
        /** @description The definition of a legal hold. */
        WantedLegalHold: {
            /**
             * @description A human-readable reason.
             * @example case 2026-17
             */
            reason: string;
            /**
             * Format: uuid
             * @description The task whose history is retained. If omitted, the hold covers the whole tenant.
             */
            task_id?: string | null;
        };
        /** @description The new owner of a task. */
        WantedOwner: {
            /**
             * @description The caller's own `sub`, or `key:NAME` for an API key.
             * @example key:deploy
             */
            owner: string;
        };
        /** @description A request to give an API key a new secret. */
        WantedRotation: {
            /**
             * @description The lifetime of the new secret. Default: that of the present one.
             * @example 90d
             */
            expires_in?: string | null;
            /**
             * @description How long the present secret stays valid, up to 90 days; `0s` ends it at once. Default: `1d`.
             * @example 1h
             */
            overlap?: string | null;
        };
        /** @description The quarantine of a test case, or the exclusion of a run from flakiness. */
        WantedTestExemption: {
            /**
             * @description The case to quarantine: its full name, or the last parts of it if they are unique. Either this or `run` is required.
             * @example tests/test_shop.py::test_pay
             */
            case?: string | null;
            /** @description A human-readable reason. */
            reason: string;
            /** @description The run to exclude: its number or its execution's id. */
            run?: string | null;
            /**
             * Format: date-time
             * @description When the quarantine expires. Required with `case`.
             */
            until?: string | null;
        };
        /**
         * @description Sends each message to a URL as a CloudEvent, signed according to Standard Webhooks if there is a
         *     secret.
         */
        WebhookChannel: {
            /** @description The signing secret (Standard Webhooks). */
            secret?: string | null;
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "webhook";
            /**
             * @description The destination URL.
             * @example https://hooks.example.com/escapement
             */
            url: string;
        };
        /** @description A worker. */
        Worker: {
            /** @description This tenant's attempts on the worker; at most 1000 are listed. */
            holds: components["schemas"]["Held"][];
            /** @description The worker's name, as shown in attempts. */
            id: string;
            /** @description Identifies the current start of the node; null for an external worker. */
            incarnation: string | null;
            /**
             * Format: int64
             * @description The node ID; null for an external worker.
             */
            node: number | null;
            offers: components["schemas"]["Offers"] | null;
            /** @description The number of attempts that the worker holds. */
            running: number;
            /**
             * Format: int32
             * @description Maximum concurrent attempts; null for an external worker, which leases as many as it requests.
             */
            slots: number | null;
            /** @description `ready`, `draining` or `lost`. */
            state: string;
        };
        /** @description Runs steps, each when those that it needs have ended. */
        WorkflowAction: {
            /** @description The steps by name, at most 256. */
            steps: {
                [key: string]: components["schemas"]["WorkflowStep"];
            };
            /**
             * @description discriminator enum property added by openapi-typescript
             * @enum {string}
             */
            type: "workflow";
        };
        /** @description One step of a workflow. It has one of `action`, `approval`, `call` and `wait`. A request may have `script` or `uses` instead, as for a task. */
        WorkflowStep: {
            action?: components["schemas"]["StepAction"] | null;
            /** @description Whether its failure counts as a success, except for steps with `when: failed`. Default: false. */
            allow_failure?: boolean;
            approval?: components["schemas"]["StepApproval"] | null;
            call?: components["schemas"]["StepCall"] | null;
            delivery?: components["schemas"]["Delivery"] | null;
            /** @description A human-readable description. */
            description?: string;
            /** @description Combinations that its matrix leaves out, each with values for some of the axes. */
            exclude?: {
                [key: string]: unknown;
            }[];
            /** @description It runs only if this CEL expression is true. A request may have it as `if`. */
            expression?: string | null;
            /** @description Whether it runs last, after every outcome. Its `when` then refers to the run, and is `always` by default. */
            finally?: boolean;
            hosts?: components["schemas"]["TaskHosts"] | null;
            /**
             * @description It runs only if each JSON Pointer leads to the given value. Pointers begin with `/parameters`, `/steps`,
             *     `/event` or `/tasks`.
             */
            if?: {
                [key: string]: unknown;
            };
            /**
             * @description It runs once for each combination of the values of these axes. An axis is a list, or a reference to one
             *     such as `{{steps.plan.result.shards}}`.
             */
            matrix?: {
                [key: string]: unknown;
            };
            /**
             * Format: int32
             * @description How many items of its matrix may be open at once. Default: 1000.
             */
            max_parallel?: number | null;
            /** @description The steps that must end first. A request may have a single name. */
            needs?: string[];
            poll?: components["schemas"]["StepPoll"] | null;
            /** @description Whether its program reboots its host. It then succeeds when the host is back with a new boot id. Default: false. */
            reboots?: boolean;
            /** @description Shares of pools that the step, or each item of its matrix, holds while it runs. */
            resources?: {
                [key: string]: number;
            };
            retry?: components["schemas"]["Retry"] | null;
            /**
             * Format: int32
             * @description It runs as this many shards, in each combination of its matrix. `escapement tests split` prints the tests of each.
             */
            split?: number | null;
            /** @description How long one attempt may take. Default: that of the task. */
            timeout?: string | null;
            wait?: components["schemas"]["StepWait"] | null;
            /** @description Which outcomes of those steps make it run. In a list, a step without it has `none_failed`. Default: `succeeded`. */
            when?: components["schemas"]["StepWhen"];
            workspace?: components["schemas"]["StepWorkspace"] | null;
        };
    };
    responses: {
        /** @description The request failed; the problem details give the reason */
        Problem: {
            headers: {
                [name: string]: unknown;
            };
            content: {
                "application/problem+json": components["schemas"]["Problem"];
            };
        };
    };
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type $defs = Record<string, never>;
export interface operations {
    get_sign_in_page: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description An HTML page */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/html": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_key_set: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A JSON Web Key Set; empty if the nodes share no key */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": unknown;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_join_tokens: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_JoinToken"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_join_token: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedJoinToken"];
            };
        };
        responses: {
            /** @description The token */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NewJoinToken"];
                };
            };
            /** @description Not every node supports agents yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    revoke_join_token: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The token's public identifier */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Revoked */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_agent_inputs: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description All inputs */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["AgentInputs"];
                };
            };
            /** @description The agent does not hold the execution */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    download_agent_input: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
                /** @description The input's position in the list, from 0 */
                number: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The file */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description The agent does not hold the execution, or there is no such input */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    join_agent: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["AgentJoin"];
            };
        };
        responses: {
            /** @description The agent */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["JoinedAgent"];
                };
            };
            /** @description The join token is unknown, has expired, is used up or was revoked */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Another agent has the name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    report_agent_sample: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": Record<string, unknown>;
            };
        };
        responses: {
            /** @description The sample is kept in this node's memory */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SampleReceipt"];
                };
            };
            /** @description The cluster does not know the agent key */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    sync_agent: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/octet-stream": number[];
            };
        };
        responses: {
            /** @description The attempts that the agent holds */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description The cluster does not know the agent key */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_agents: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Agent"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_agent: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The agent's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The agent */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Agent"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    revoke_agent: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The agent's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Revoked */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The host is a node */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    drain_agent: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The agent's name */
                name: string;
            };
            cookie?: never;
        };
        /** @description The end time and the reason */
        requestBody?: {
            content: {
                "application/json": components["schemas"]["WantedDrain"] | null;
            };
        };
        responses: {
            /** @description The agent */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Agent"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the host is a node */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    label_agent: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The agent's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedAgentLabels"];
            };
        };
        responses: {
            /** @description The agent */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Agent"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the host is a node */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    undrain_agent: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The agent's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The agent */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Agent"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The host is a node */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_alerts: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Alert"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_alert: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The rule */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Alert"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_alert: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["AlertDefinition"];
            };
        };
        responses: {
            /** @description The updated rule */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Alert"];
                };
            };
            /** @description The new rule */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Alert"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_alert: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    test_alert: {
        parameters: {
            query?: {
                /** @description Start of the time range (default: 7 days before `to`) */
                from?: string;
                /** @description End of the time range (default: now) */
                to?: string;
            };
            header?: never;
            path: {
                /** @description The rule's name; it need not exist if a rule is sent in the body */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["AlertDefinition"] | null;
            };
        };
        responses: {
            /** @description The alerts that the rule would have raised */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["AlertTrial"];
                };
            };
            /** @description The rule does not exist and none was sent */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or there is no historical data */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_api_keys: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_ApiKey"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_api_key: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedApiKey"];
            };
        };
        responses: {
            /** @description The key */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NewApiKey"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A key with this name already exists */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    revoke_api_key: {
        parameters: {
            query?: {
                /** @description Let the tasks that it owns stop, and their waiting runs be cancelled */
                stop_tasks?: boolean;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Revoked */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The key owns tasks */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rotate_api_key: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["WantedRotation"] | null;
            };
        };
        responses: {
            /** @description The key */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NewApiKey"];
                };
            };
            /** @description The key has rights that the caller lacks */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_approvals: {
        parameters: {
            query?: {
                /** @description Filter by task, including the tasks that its runs have called */
                task_id?: string;
                /** @description Filter by run, including its calls */
                run_id?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Approval"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_approval: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The id of the step's execution */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The approval */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Approval"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The execution is not waiting for an approval */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    read_audit_base: {
        parameters: {
            query?: {
                /** @description Zero-based index of the piece (default 0) */
                piece?: number;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A piece of at most 1 MiB */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    read_audit_blocks: {
        parameters: {
            query?: {
                /** @description Only blocks that start at or after this `seq` (default 1) */
                from?: number;
                /** @description Another tenant, or `$cluster`; requires cluster-admin */
                tenant?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A series of blocks */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_audit_chains: {
        parameters: {
            query?: {
                /** @description Filter by tenant; another tenant, or `$cluster`, requires cluster-admin */
                tenant?: string;
                /** @description Also return the hash of the whole state; requires cluster-admin, and takes a few seconds with a million tasks */
                state?: boolean;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description All tenants for a cluster-admin, otherwise the caller's own; everything up to `log_index` is on this node's disk */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Chains"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    make_audit_checkpoint: {
        parameters: {
            query?: {
                /** @description Filter by tenant; another tenant, or `$cluster`, requires cluster-admin */
                tenant?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description All tenants for a cluster-admin, otherwise the caller's own */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Checkpoint"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The cluster has no signing key */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_audit_events: {
        parameters: {
            query?: {
                /** @description Only events after this `seq` */
                after?: number;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page, instead of `after` */
                cursor?: string;
                /** @description Start of the time range (inclusive) */
                from?: string;
                /** @description End of the time range (exclusive) */
                to?: string;
                /** @description Filter by task */
                task?: string;
                /** @description Another tenant, or `$cluster`; requires cluster-admin */
                tenant?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Event"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    audit_fires: {
        parameters: {
            query: {
                /** @description Start of the time range (inclusive) */
                from: string;
                /** @description End of the time range (exclusive) */
                to: string;
                /** @description Filter by task, which may have been deleted */
                task?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description Another tenant; requires cluster-admin */
                tenant?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page, with the totals of the whole range */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["AuditedFires"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The range holds too many occurrences */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    read_audit_inclusion: {
        parameters: {
            query: {
                /** @description The event */
                seq: number;
                /** @description The `seq` of the checkpoint's last event, which is its `let_go` plus its `events` (default: the newest event) */
                last?: number;
                /** @description Another tenant, or `$cluster`; requires cluster-admin */
                tenant?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The event and its path */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["InclusionPath"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant has no events */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The node does not have the event `seq` or `last`, or `seq` is after `last` */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    read_scheduling_state: {
        parameters: {
            query?: {
                /** @description The start of the replay (default: now) */
                from?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The state */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description The tenant has no events */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant has too many tasks */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_breakers: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Breaker"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_breaker: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The target, such as `http:runner.example`; encode `/` as `%2F` */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The breaker */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Breaker"];
                };
            };
            /** @description Invalid target */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_breaker: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The target, such as `http:runner.example`; encode `/` as `%2F` */
                key: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BreakerChange"];
            };
        };
        responses: {
            /** @description The updated breaker */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Breaker"];
                };
            };
            /** @description Requires the operator role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_bulk_operations: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description All of them */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_BulkOperation"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    start_bulk_operation: {
        parameters: {
            query: {
                /** @description `retry` or `cancel` */
                action: string;
                /** @description Filter by task */
                task_id?: string;
                /** @description For `retry`: `failed`, `timed_out` or `lost`. For `cancel`: `queued`, `running` or `retrying`. By default all three */
                status?: string;
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description `NAME=VALUE`: only executions with this value of a parameter. Up to 8, which must all match */
                param?: string[];
                /** @description Only executions whose error contains this text, ignoring the case of ASCII letters */
                error?: string;
                /** @description Only failed executions with this `cause`, from the errors of a task */
                cause?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["RetryCorrection"] | null;
            };
        };
        responses: {
            /** @description The operation, with the number of its executions */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BulkOperation"];
                };
            };
            /** @description Not every node supports bulk operations yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant has too many running operations */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_bulk_operation: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The operation */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The operation */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BulkOperation"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_bulk_outcomes: {
        parameters: {
            query?: {
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The operation */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description One batch */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BulkOutcomes"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Its events have been pruned */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    stop_bulk_operation: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The operation */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The operation */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BulkOperation"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_calendars: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Calendar"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_calendar: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The calendar */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Calendar"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_calendar: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["CalendarDefinition"];
            };
        };
        responses: {
            /** @description The updated calendar */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Calendar"];
                };
            };
            /** @description The new calendar */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Calendar"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_calendar: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    /** @description Present if the calendar defined the quiet hours of notifications */
                    "Escapement-Warning"?: string;
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tasks reference the calendar */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_changes: {
        parameters: {
            query?: {
                /** @description Only this task or setting, such as `pool/db` or `task/ID` */
                of?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_RecordedChange"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_change: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The change's id */
                change: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The change */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RecordedChange"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    undo_change: {
        parameters: {
            query?: {
                /** @description Change nothing */
                dry_run?: boolean;
                /** @description Overwrite later changes */
                force?: boolean;
                /** @description Run the occurrences that the change has suppressed */
                backfill?: boolean;
                /** @description Only this part, such as `pool/db` */
                only?: string;
            };
            header?: never;
            path: {
                /** @description The change's id */
                change: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description What was reverted */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Undo"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A part has changed again since */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description An earlier value is no longer valid */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_backup: {
        parameters: {
            query?: {
                /** @description `local`: back up this node's state, even without a leader */
                consistency?: string;
                /** @description Includes the output and artifacts of attempts. Every node that has some must be up */
                files?: boolean;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The backup, with the data of all tenants */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    reload_configuration: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The settings that were applied, and those that need a restart */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ReloadedConfiguration"];
                };
            };
            /** @description The file has errors, which are listed, or the node runs without a configuration file */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    transfer_leadership: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["Successor"];
            };
        };
        responses: {
            /** @description The cluster status */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            /** @description No node can take over */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rotate_master_key: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description What was re-encrypted, and what still needs another key */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["MasterKeyRotation"];
                };
            };
            /** @description A member is down or encrypts with another key, or there is no master key */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_memory: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The limits and their usage */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["MemoryStatus"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_memory: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["MemoryConfiguration"];
            };
        };
        responses: {
            /** @description The limits and their usage */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["MemoryStatus"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    add_node: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["NewNode"];
            };
        };
        responses: {
            /** @description The node was added */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            /** @description The node may not join, or is unreachable */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    remove_node: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The node ID */
                id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Removed */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description The quorum, or part of the event history, would be lost */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    drain_node: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The node ID */
                id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The node starts no new work; `running` is the number of attempts it has left */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            /** @description Node not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    hand_over_node: {
        parameters: {
            query?: {
                /** @description The `next_cursor` of the previous part */
                cursor?: string;
            };
            header?: never;
            path: {
                /** @description The node ID */
                id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description One part is done */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NodeHandover"];
                };
            };
            /** @description Node not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description No other node can take a copy */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    promote_node: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The node ID */
                id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The node is a voter */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            /** @description The node is lagging or does not have the full event history yet, or another membership change is in progress */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    undrain_node: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The node ID */
                id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The node accepts work */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            /** @description Node not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_cluster_status: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The cluster status */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Cluster"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    confirm_api_keys: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["KeysToConfirm"];
            };
        };
        responses: {
            /** @description Confirmed, even if a key was not suspended */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description One of the keys does not exist, and none was confirmed */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_dead_letters: {
        parameters: {
            query?: {
                /** @description Filter by task */
                task_id?: string;
                /** @description Filter by status: `failed`, `timed_out` or `lost` */
                status?: string;
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description `NAME=VALUE`: only executions with this value of a parameter. Up to 8, which must all match */
                param?: string[];
                /** @description Only executions whose error contains this text, ignoring the case of ASCII letters */
                error?: string;
                /** @description Only failed executions with this `cause`, from the errors of a task */
                cause?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Execution"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    retry_dead_letters: {
        parameters: {
            query?: {
                /** @description Filter by task */
                task_id?: string;
                /** @description Filter by status: `failed`, `timed_out` or `lost` */
                status?: string;
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` from this operation or from the list */
                cursor?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour: a repeat selects the same executions and retries none twice */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The executions that were retried, and those that were not */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeadLettersRetried"];
                };
            };
            /** @description The token lacks the permission to operate tasks */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_disabled_users: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_DisabledUser"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    disable_user: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["UserToDisable"];
            };
        };
        responses: {
            /** @description Disabled */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A key in `keep_keys` does not exist */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the tenant has invited users and does not know the subject */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    enable_user: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The `sub` of their tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Enabled, even if the user was not disabled */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            default: components["responses"]["Problem"];
        };
    };
    publish_event: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour: a repeat fires nothing twice */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["Publication"];
            };
        };
        responses: {
            /** @description The event is in the log */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Published"];
                };
            };
            /** @description The token lacks the permission to publish events */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or too many of the tenant's events have unfinished executions */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    stream_events: {
        parameters: {
            query?: {
                /**
                 * @description Filter by event types, separated by commas
                 * @example TaskFailed,TaskTimedOut
                 */
                type?: string;
                /** @description Filter by task id */
                task?: string;
                /**
                 * @description Filter by task label
                 * @example team=qa
                 */
                label?: string;
                /** @description Start after the event with this `seq` (default: only new events) */
                after?: number;
                /** @description `false` ends the stream after the existing events */
                follow?: boolean;
            };
            header?: {
                /** @description The same as `after`, as browsers send it */
                "Last-Event-ID"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A stream of events */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/event-stream": components["schemas"]["ServerSentEvent"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_executions: {
        parameters: {
            query?: {
                /** @description Filter by task */
                task_id?: string;
                /** @description Filter by run */
                run_id?: string;
                /** @description Only the executions and steps of this host. A page may be empty and still have a `next_cursor` */
                host?: string;
                /** @description With `task_id` alone: the run that has this number */
                number?: number;
                /** @description Alone: the executions whose id begins with this, up to `limit` */
                id_prefix?: string;
                /** @description Filter by status */
                status?: components["schemas"]["Status"];
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description `NAME=VALUE`: only executions with this value of a parameter. Up to 8, which must all match */
                param?: string[];
                /** @description Only executions whose error contains this text, ignoring the case of ASCII letters */
                error?: string;
                /** @description Only failed executions with this `cause`, from the errors of a task */
                cause?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Execution"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    count_matching_executions: {
        parameters: {
            query?: {
                /** @description Filter by task */
                task_id?: string;
                /** @description Filter by statuses, separated by commas */
                status?: string;
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description `NAME=VALUE`: only executions with this value of a parameter. Up to 8, which must all match */
                param?: string[];
                /** @description Only executions whose error contains this text, ignoring the case of ASCII letters */
                error?: string;
                /** @description Only failed executions with this `cause`, from the errors of a task */
                cause?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The count */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ExecutionCount"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    count_executions: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The counts */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Counts"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_execution: {
        parameters: {
            query?: {
                /** @description Responds when the execution has ended, or after this duration, up to `1m` */
                wait?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    change_execution: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["ExecutionChange"];
            };
        };
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description The execution is not queued */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    approve_execution: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The id of the step's execution */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["WantedDecision"] | null;
            };
        };
        responses: {
            /** @description The decision */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ApprovalDecision"];
                };
            };
            /** @description The caller lacks the role, or may not approve their own request */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The execution is not waiting for an approval, or the digest differs */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_artifacts: {
        parameters: {
            query?: {
                /** @description Filter by attempt; in a workflow, by the attempt of each step */
                attempt?: number;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Artifact"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    download_artifact: {
        parameters: {
            query: {
                /** @description The artifact's `path` */
                path: string;
                /** @description The attempt (default: the latest that kept this path) */
                attempt?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The artifact's `execution_id` */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The file */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description Not found, or expired */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    cancel_execution: {
        parameters: {
            query?: {
                /** @description Ends its attempts on hosts at once, although they may still be running. Requires the role admin */
                force?: boolean;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Cancellation was requested */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description The execution has already ended */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_failure_causes: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Up to 50 causes; none if nothing has failed */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_FailureCause"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    complete_attempt: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["CompletionReport"];
            };
        };
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Neither a token nor a target's lease token was sent */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Execution not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The attempt has already ended or is held by another worker */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    complete_attempt_with_files: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "multipart/form-data": components["schemas"]["CompletionWithFiles"];
            };
        };
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Neither a token nor a target's lease token was sent */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Execution not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The attempt has already ended or is held by another worker */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    extend_lease: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["Heartbeat"];
            };
        };
        responses: {
            /** @description The extended lease */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LeaseExtension"];
                };
            };
            /** @description Neither a token nor a target's lease token was sent */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Execution not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The attempt has ended or is held by another worker */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_execution_logs: {
        parameters: {
            query?: {
                /** @description Filter by attempt */
                attempt?: number;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description Stream output as it is written, until the execution ends */
                follow?: boolean;
            };
            header?: {
                /** @description With `follow`: resume after the event with this id */
                "Last-Event-ID"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page, or a stream of events */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_LogLine"];
                    "text/event-stream": components["schemas"]["ServerSentEvent"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    append_output: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["OutputReport"];
            };
        };
        responses: {
            /** @description The position from which to continue */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["StoredOutput"];
                };
            };
            /** @description Execution not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The attempt has ended or is held by another worker */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    override_calendar: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["CalendarOverride"];
            };
        };
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The execution has begun or ended, or is a step */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    report_progress: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["ProgressReport"];
            };
        };
        responses: {
            /** @description The execution */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Neither a token nor a target's lease token was sent */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Execution not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The attempt has ended or is held by another worker */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    reject_execution: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The id of the step's execution */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["WantedDecision"] | null;
            };
        };
        responses: {
            /** @description The decision */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ApprovalDecision"];
                };
            };
            /** @description The caller lacks the role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The execution is not waiting for an approval, or the digest differs */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    retry_execution: {
        parameters: {
            query?: {
                /** @description Runs a step that was skipped by its condition; the audit log records who forced it. Also repeats an occurrence that was made up or resolved */
                force?: boolean;
                /** @description Responds when the execution has ended, or after this duration, up to `1m` */
                wait?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["ExecutionRetry"] | null;
            };
        };
        responses: {
            /** @description The execution is queued again */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description The execution succeeded, has not ended, was skipped by its condition, or was made up or resolved, an enforced calendar forbids it, or its values do not fit its task */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_execution_tests: {
        parameters: {
            query?: {
                /** @description Filter by status */
                status?: components["schemas"]["TestStatus"];
                /** @description Only the failed and flaky cases with this cause of the summary */
                cause?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of cases, with the counts of all */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TestResults"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    export_execution_tests: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The report */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/xml": string;
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_test_summary: {
        parameters: {
            query?: {
                /** @description Also group the failed and flaky cases by cause */
                causes?: boolean;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The summary */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TestSummary"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    explain_delay: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The execution's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The explanation */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DelayExplanation"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_grants: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Grant"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_grant: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedGrant"];
            };
        };
        responses: {
            /** @description The replaced grant */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Grant"];
                };
            };
            /** @description The new grant */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Grant"];
                };
            };
            /** @description Not every node supports grants yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    revoke_grant: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Revoked */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_hooks: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Hook"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_hook: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The hook */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Hook"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_hook: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["HookDefinition"];
            };
        };
        responses: {
            /** @description The replaced hook */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Hook"];
                };
            };
            /** @description The new hook */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Hook"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The cluster has no master key, or the hook was modified concurrently */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_hook: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rotate_hook_url: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The hook with its new URL */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Hook"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The hook cannot be decrypted, or was modified concurrently */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    invite_user: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedInvitation"];
            };
        };
        responses: {
            /** @description The link */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NewSignInLink"];
                };
            };
            /** @description The user would have rights that the caller lacks, or the name may be somebody else's */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The cluster cannot sign tokens */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    accept_invitation: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["LinkToAccept"];
            };
        };
        responses: {
            /** @description The token */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["InvitationToken"];
                };
            };
            /** @description The link was used, has expired or was withdrawn */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The text is not the secret of a link */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_sign_in_link: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The link */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["NewSignInLink"];
                };
            };
            /** @description The caller's token does not come from an invitation */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_ledger: {
        parameters: {
            query?: {
                /** @description The first date, such as `2026-03-01` (default: six days before `to`). A timestamp stands for its date */
                from?: string;
                /** @description The last date, inclusive (default: today in UTC). A range can have up to 1,100 days */
                to?: string;
                /** @description Filter by the name or id of a task, which may have been deleted */
                task?: string;
                /** @description Filter by label: `team=qa`, or `team` for any value */
                label?: string;
                /** @description Only `items` with one of these verdicts, such as `failed,missing` */
                verdict?: string;
                /** @description `json` (default), `jsonl`, `csv` or `html`. The last three cover the whole range, and accept no `limit` or `cursor`. The last two accept no `verdict` */
                format?: string;
                /** @description Page size, 1 to 10000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page, with the totals of the whole range */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LedgerPage"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The range holds too many occurrences */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The ledger is catching up */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_ledger_health: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The occurrences, newest first */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LedgerHealth"];
                };
            };
            /** @description The ledger is catching up */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_legal_holds: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_LegalHold"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    place_legal_hold: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedLegalHold"];
            };
        };
        responses: {
            /** @description The updated hold */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LegalHold"];
                };
            };
            /** @description The new hold */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LegalHold"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    release_legal_hold: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Released */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_limits: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Limit"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_limit: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description `label`, `queue` or `tenant` */
                kind: string;
                /** @description The label as `name=value`, the queue, or the tenant */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The limit */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Limit"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_limit: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description `label`, `queue` or `tenant` */
                kind: string;
                /** @description The label as `name=value`, the queue, or the tenant */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["LimitCapacity"];
            };
        };
        responses: {
            /** @description The updated limit */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Limit"];
                };
            };
            /** @description The new limit */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Limit"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_limit: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description `label`, `queue` or `tenant` */
                kind: string;
                /** @description The label as `name=value`, the queue, or the tenant */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    start_login: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The codes */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PendingLogin"];
                };
            };
            /** @description The cluster has no identity provider */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The identity provider has refused (`provider_refused`) or failed */
            502: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    poll_login: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["LoginToPoll"];
            };
        };
        responses: {
            /** @description The credentials, or none yet */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LoginProgress"];
                };
            };
            /** @description The login was denied or has expired, or the user has no access */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    renew_login: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["RenewableLogin"];
            };
        };
        responses: {
            /** @description The new credentials */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Login"];
                };
            };
            /** @description The login has ended, or the user has no access any more */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    end_login: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["RenewableLogin"] | null;
            };
        };
        responses: {
            /** @description Ended */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description The token does not come from a login */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_monitors: {
        parameters: {
            query?: {
                /** @description Only monitors that are `new`, `up`, `late`, `down` or `paused` */
                state?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Monitor"];
                };
            };
            /** @description Not every node supports monitors yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_monitor: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The monitor's task */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The monitor */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Monitor"];
                };
            };
            /** @description Task not found, or it is not a monitor */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_notifications: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Notification"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_notification: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_notification: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["NotificationDefinition"];
            };
        };
        responses: {
            /** @description The updated notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description The new notification */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_notification: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    acknowledge_incident: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
                /** @description The incident's number */
                number: number;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["Acknowledgement"] | null;
            };
        };
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description The notification does not exist, or the incident is not open */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    acknowledge_problem: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
                /** @description The failing task */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["Acknowledgement"] | null;
            };
        };
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description The notification does not exist, or the task is not failing */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    replay_notification: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["Replay"];
            };
        };
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    test_notification: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Every destination accepted the message */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A destination did not accept it; `detail` gives the result of each */
            502: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_undelivered_messages: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The notification's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_UndeliveredMessage"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    discard_undelivered_messages: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resend_undelivered_messages: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    discard_undelivered_message: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
                /** @description The message's number */
                number: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description The notification does not exist, or has no such undelivered message */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resend_undelivered_message: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The notification's name */
                name: string;
                /** @description The message's number */
                number: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The notification */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Notification"];
                };
            };
            /** @description The notification does not exist, or has no such undelivered message */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_owned_tasks: {
        parameters: {
            query?: {
                /** @description List instead the tasks of other owners that this user saved last and that use a secret with a scope. Their attempts fail while the user is disabled */
                edited?: boolean;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The `sub` of their tokens; `key:NAME` for an API key */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_OwnedTask"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_ping_key: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping key */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PingKey"];
                };
            };
            /** @description The cluster has no signing key, or not every node supports ping keys yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rotate_ping_key: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The new ping key */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PingKey"];
                };
            };
            /** @description The cluster has no signing key, or not every node supports ping keys yet */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_pools: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Pool"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_pool: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The pool */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Pool"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_pool: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["PoolCapacity"];
            };
        };
        responses: {
            /** @description The updated pool */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Pool"];
                };
            };
            /** @description The new pool */
            201: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Pool"];
                };
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_pool: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tasks reference the pool */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_problems: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page, with the health of the whole list */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["OpenProblemPage"];
                };
            };
            /** @description The ledger is catching up, so the health is unknown */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_queues: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
                /** @description Also the queues whose executions are all delayed, held or retrying, or ended in the last hour */
                all?: boolean;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Queue"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_queue: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
                /** @description Adds `history` and `workers`. Other nodes are asked for their idle workers, unless `consistency` is `local` */
                details?: boolean;
            };
            header?: never;
            path: {
                /** @description The queue */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The queue */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Queue"];
                };
            };
            /** @description Invalid queue name */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    pause_queue: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The queue */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The updated queue */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Queue"];
                };
            };
            /** @description Requires the operator role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Invalid queue name */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resume_queue: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The queue */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The updated queue */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Queue"];
                };
            };
            /** @description Requires the operator role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Invalid queue name */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_quotas: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Quota"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_quota: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["QuotaBounds"];
            };
        };
        responses: {
            /** @description The quota and its usage */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Quota"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_quota: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The tenant has no quota */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_report: {
        parameters: {
            query?: {
                /** @description The length of the period, from `1h` to `92d` (default `7d`) */
                period?: string;
                /** @description The end of the period (default: the end of the current quarter hour) */
                to?: string;
                /** @description Only tasks with this label: `team=qa`, or `team` for any value */
                label?: string;
                /** @description Also include permissions, actions by user and audit evidence; requires `audit.read` */
                compliance?: boolean;
                /** @description List the tasks whose success rate is below this value, such as `0.99` */
                objective?: number;
                /** @description `html` (default), `text`, or `csv` with one line per task */
                format?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The report */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/html": string;
                };
            };
            /** @description Invalid parameter */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_revoked_tokens: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_RevokedToken"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    revoke_token: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TokenToRevoke"];
            };
        };
        responses: {
            /** @description Revoked */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Requires the admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_run: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The run's id, which is that of its first execution */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The run */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Run"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    cancel_run: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The run's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Cancellation was requested */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Run"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The run has already ended */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    retry_run: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The run's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["RunRetry"] | null;
            };
        };
        responses: {
            /** @description The run continues */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Run"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The run has not ended, no step failed, or its history or its failed cases are not known */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description `from` is not a step of the run */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    skip_step: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The run's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["StepSkip"];
            };
        };
        responses: {
            /** @description The run continues */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Run"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The step cannot be skipped, or the run cannot be retried */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description `step` is not a step of the run */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_matrix_items: {
        parameters: {
            query?: {
                /** @description Filter by status */
                status?: components["schemas"]["Status"];
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The run's id */
                id: string;
                /** @description The step's name */
                step: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_MatrixItem"];
                };
            };
            /** @description There is no such run or step */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_tasks: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description Filter by state */
                state?: components["schemas"]["State"];
                /** @description Filter by kind */
                kind?: components["schemas"]["Kind"];
                /** @description Filter by label: `team=qa`, or `team` for any value */
                label?: string;
                /** @description Filter by exact name */
                name?: string;
                /** @description Filter by a substring of the id */
                id?: string;
                /** @description Filter by a case-insensitive substring of the name */
                search?: string;
                /** @description Only tasks that reference this calendar */
                calendar?: string;
                /** @description Only tasks whose `hosts`, or those of a step, select this host */
                host?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: {
                /** @description `step-summary` adds `last_execution.step_summary` */
                Prefer?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Task"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour: a repeat gets the original response */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskDefinition"];
            };
        };
        responses: {
            /** @description Created */
            201: {
                headers: {
                    ETag?: string;
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The body is not valid JSON */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description No leader, or too busy */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The leader's disk is full; no new work is accepted until there is free space */
            507: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    apply_tasks: {
        parameters: {
            query?: {
                /** @description `true`: return the changes without applying them */
                dry_run?: boolean;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskChanges"];
            };
        };
        responses: {
            /** @description All changes were applied */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TaskChangesResult"];
                };
            };
            /** @description Other tasks depend on a task to be deleted; or, with the code `unprepared`, not every node supports this operation */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description `errors` lists the rejected fields; `limit_reached` without `errors` means that the changes are too many or too large for one request */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    create_tasks: {
        parameters: {
            query?: {
                /** @description `true`: all or none */
                atomic?: boolean;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskDefinition"][];
            };
        };
        responses: {
            /** @description One result per task */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BulkResult"];
                };
            };
            /** @description The request is atomic and some tasks cannot be created */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_task_by_name: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The task */
            200: {
                headers: {
                    ETag?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_task_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description The `ETag` of the version that is to be replaced */
                "If-Match"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskDefinition"];
            };
        };
        responses: {
            /** @description The updated task */
            200: {
                headers: {
                    ETag?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The new task */
            201: {
                headers: {
                    ETag?: string;
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The version does not match */
            412: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_task_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description The `ETag` of the version that is to be deleted */
                "If-Match"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The version does not match */
            412: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    upload_file_by_name: {
        parameters: {
            query?: {
                /** @description The name that a program gets the file under */
                filename?: string;
            };
            header?: never;
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/octet-stream": string;
            };
        };
        responses: {
            /** @description A majority of the nodes has stored it */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UploadedFile"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name, or too few nodes can store the file */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The file has more than 64 MiB */
            413: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task takes no file, or the tenant's quota is reached */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    plan_task_by_name: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskDefinition"];
            };
        };
        responses: {
            /** @description The planned change */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TaskPlan"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    run_task_by_name: {
        parameters: {
            query?: {
                /** @description Responds when the execution has ended, or after this duration, up to `1m` */
                wait?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        /** @description Values for the task's parameters, and options */
        requestBody?: {
            content: {
                "application/json": components["schemas"]["RunRequest"] | null;
            };
        };
        responses: {
            /** @description The execution */
            202: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name, the start was skipped, a key waits with other values, or a calendar forbids the start */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the task has too many open executions */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    run_task_many_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BulkRunRequest"];
            };
        };
        responses: {
            /** @description The executions */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["StartedExecutions"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name, a key waits with other values, or a calendar forbids the start */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the task has too many open executions */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_timers_by_name: {
        parameters: {
            query?: {
                /** @description The page size; 100 by default */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of timers */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Timer"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    set_timers_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BulkTimer"][];
            };
        };
        responses: {
            /** @description All were set */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TimersSet"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task has another trigger, or its owner is disabled */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_timer_by_name: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The timer */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description Task not found, or no timer with this key is pending (`no_such_timer`) */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Several tasks have this name */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    set_timer_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TimerSetting"];
            };
        };
        responses: {
            /** @description It replaced a pending timer */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description It is new */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task has another trigger, or its owner is disabled */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    cancel_timer_by_name: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's name; encode `/` as `%2F` */
                name: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Cancelled: it will never run */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Task not found, or the timer is unknown (`no_such_timer`) */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description It has fired (`timer_fired`), and `execution_id` is its execution */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The key is invalid */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    plan_tasks: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TasksToPlan"];
            };
        };
        responses: {
            /** @description A plan or a problem for each task */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TaskPlans"];
                };
            };
            /** @description The body is not a list under `tasks`, or has too many; or `errors` lists the `settings` that the caller may not change */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_upcoming_fires: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The fires */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_UpcomingFire"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_task: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: {
                /** @description `step-summary` adds `last_execution.step_summary` */
                Prefer?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The task */
            200: {
                headers: {
                    ETag?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    update_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description The `ETag` of the version that is to be replaced */
                "If-Match"?: string | null;
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TaskDefinition"];
            };
        };
        responses: {
            /** @description The updated task */
            200: {
                headers: {
                    ETag?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The version does not match */
            412: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description The `ETag` of the version that is to be deleted */
                "If-Match"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The version does not match */
            412: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    backfill_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BackfillRange"];
            };
        };
        responses: {
            /** @description The backfill */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Backfill"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the range has no occurrences or too many */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_backfills: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The backfills, oldest first */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Backfill"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    cancel_backfill: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
                /** @description The backfill's id */
                backfill: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Cancelled */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Task not found, or it has no such unfinished backfill */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_task_errors: {
        parameters: {
            query?: {
                /** @description Earliest scheduled time (inclusive) */
                from?: string;
                /** @description Latest scheduled time (exclusive) */
                to?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The groups */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FailureGroups"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_task_events: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
            };
            header?: never;
            path: {
                /** @description The task's id; a deleted task keeps its events */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Event"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    explain_task: {
        parameters: {
            query?: {
                /** @description A past or future time to explain */
                at?: string;
                /** @description The number of next fires, 1 to 1000 (default 5) */
                count?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The explanation */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Explanation"];
                };
            };
            /** @description The task never existed */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    upload_file: {
        parameters: {
            query?: {
                /** @description The name that a program gets the file under */
                filename?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/octet-stream": string;
            };
        };
        responses: {
            /** @description A majority of the nodes has stored it */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UploadedFile"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Too few nodes can store it */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The file has more than 64 MiB */
            413: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task takes no file, or the tenant's quota is reached */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_next_fires: {
        parameters: {
            query?: {
                /** @description 1 to 1000 (default 5) */
                count?: number;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The fire times; empty unless the task is active */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Fires"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_changed_occurrences: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The occurrences, ordered by scheduled time */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_ChangedOccurrence"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    change_occurrence: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["OccurrenceChange"];
            };
        };
        responses: {
            /** @description The applied change */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["OccurrenceOutcome"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The occurrence has passed, or is neither skipped nor moved */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, the task has no occurrence at that time, or a calendar blocks it */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    change_task_owner: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedOwner"];
            };
        };
        responses: {
            /** @description The task */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The new owner's rights are unknown, or do not allow saving the task */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    pause_task: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        /** @description The end time, the reason, and whether to hold its executions */
        requestBody?: {
            content: {
                "application/json": components["schemas"]["Pause"] | null;
            };
        };
        responses: {
            /** @description The task */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The task is finished */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_ping_address: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The task */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping URL */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PingAddress"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The cluster runs this task itself */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rotate_ping_address: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The task */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The new ping URL */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PingAddress"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The cluster runs this task itself */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    rerun_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["RerunOrder"];
            };
        };
        responses: {
            /** @description The tasks of the rerun */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Rerun"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A run for that date is open, the list has changed, or a predecessor has not succeeded */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resolve_occurrence: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["OccurrenceResolution"];
            };
        };
        responses: {
            /** @description The resolved occurrence */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LedgerItem"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed, or the ledger lists no failed or missing occurrence at that time */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resume_task: {
        parameters: {
            query?: {
                /** @description With `true`, first gives its waiting jobs its current definition, which needs the right to start the task and is recorded. With `false`, they keep theirs. Required if held runs have an older version */
                latest?: boolean;
                /** @description Start none of the occurrences that were due during the pause */
                skip_missed?: boolean;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The task */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The task is finished, or the values of a job do not fit its current definition */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Held runs have an older version, and `latest` is missing */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    roll_back_task: {
        parameters: {
            query?: never;
            header?: {
                /** @description The `ETag` of the version that is to be replaced */
                "If-Match"?: string | null;
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["Rollback"];
            };
        };
        responses: {
            /** @description The updated task */
            200: {
                headers: {
                    ETag?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Task"];
                };
            };
            /** @description The task or the version was not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The version does not match */
            412: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The earlier definition is no longer valid */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    run_task: {
        parameters: {
            query?: {
                /** @description Responds when the execution has ended, or after this duration, up to `1m` */
                wait?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        /** @description Values for the task's parameters, and options */
        requestBody?: {
            content: {
                "application/json": components["schemas"]["RunRequest"] | null;
            };
        };
        responses: {
            /** @description The execution */
            202: {
                headers: {
                    Location?: string;
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Execution"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The start was skipped, a key waits with other values, or a calendar forbids the start */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A value is missing, unknown or invalid, or the task has too many open executions */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    run_task_many: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BulkRunRequest"];
            };
        };
        responses: {
            /** @description The executions */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["StartedExecutions"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A key waits with other values, or a calendar forbids the start */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description A value is invalid, the task does not allow overlap, or it has too many open executions */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_test_exemptions: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description All of them, in one page */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_TestExemption"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    set_test_exemption: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["WantedTestExemption"];
            };
        };
        responses: {
            /** @description The exemption */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TestExemption"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed. For an unknown or ambiguous case, the error names the candidates */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    end_test_exemption: {
        parameters: {
            query?: {
                /** @description The case's full name, or its last parts. Either this or `run` is required */
                case?: string;
                /** @description The run's number or its execution's id */
                run?: string;
            };
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Ended */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The case or run has no exemption, or the case is ambiguous */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_flaky_tests: {
        parameters: {
            query?: {
                /** @description How many of the latest executions to read, 1 to 500 (default 30) */
                executions?: number;
                /** @description Maximum number of cases, 1 to 1000 (default 100) */
                limit?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The flaky cases */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FlakyTests"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_test_history: {
        parameters: {
            query?: {
                /** @description The case's name or full name. Either this or `search` is required */
                case?: string;
                /** @description A part of the name, or the id that the runner prints; up to 20 cases match */
                search?: string;
                /** @description How many of the latest executions to read, 1 to 500 (default 30) */
                executions?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The case's results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TestHistory"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_test_trend: {
        parameters: {
            query?: {
                /** @description How many of the latest executions to read, 1 to 500 (default 30) */
                executions?: number;
                /** @description Only the cases of this group */
                group?: components["schemas"]["TestGroup"];
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The runs, and a page of cases */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TestTrend"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_timers: {
        parameters: {
            query?: {
                /** @description The page size; 100 by default */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of timers */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Timer"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    set_timers: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["BulkTimer"][];
            };
        };
        responses: {
            /** @description All were set */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TimersSet"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task has another trigger, or its owner is disabled */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_timer: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The timer */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description Task not found, or no timer with this key is pending (`no_such_timer`) */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    set_timer: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["TimerSetting"];
            };
        };
        responses: {
            /** @description It replaced a pending timer */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description It is new */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Timer"];
                };
            };
            /** @description Task not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The task has another trigger, or its owner is disabled */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    cancel_timer: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The task's id */
                id: string;
                /** @description The timer's key, percent-encoded */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Cancelled: it will never run */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Task not found, or the timer is unknown (`no_such_timer`) */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description It has fired (`timer_fired`), and `execution_id` is its execution */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The key is invalid */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_task_versions: {
        parameters: {
            query?: {
                /** @description Leave out later versions */
                newest?: number;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The task's id */
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_TaskVersion"];
                };
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    forecast_load: {
        parameters: {
            query?: {
                /** @description How far ahead to look, up to `7d` (default `24h`) */
                horizon?: string;
                /** @description The step length, from `1s` to the horizon, with at most 10080 steps (default `1m`) */
                step?: string;
                /** @description Include every tenant and the total; requires cluster-admin */
                all?: boolean;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The forecast */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LoadForecast"];
                };
            };
            /** @description Invalid parameter */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The caller's role does not allow this */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_secrets: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Secret"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    put_secret: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name: 1 to 128 letters, digits, `-`, `_` and `.` */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["SecretValue"];
            };
        };
        responses: {
            /** @description The updated secret */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Secret"];
                };
            };
            /** @description The new secret */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Secret"];
                };
            };
            /** @description Requires the admin role on the secret's labels */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Only `allow` was sent, and there is no such secret */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The node has no master key */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_secret: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The name */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    find_start: {
        parameters: {
            query: {
                /** @description The `Idempotency-Key` of the start */
                idempotency_key: string;
                /** @description A time before it was first sent, by the cluster's clock */
                from: string;
                /** @description A time after it can last have arrived, which shortens the search */
                to?: string;
                /** @description The `next_cursor` of the previous response */
                cursor?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The result of the search */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FoundStart"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    statistics: {
        parameters: {
            query?: {
                /** @description Earliest scheduled time, inclusive (default: one day before `to`, rounded down to the start of a step) */
                from?: string;
                /** @description Latest scheduled time, exclusive (default: the end of the current minute) */
                to?: string;
                /** @description Also count per step of this length: at least `1m`, with at most 10000 steps */
                step?: string;
                /** @description Only executions of this task */
                task?: string;
                /** @description Filter by task label: `team=qa`, or `team` for any value */
                label?: string;
                /** @description The order of tasks: `failures` (most failures first, the default) or `cpu` (most CPU time first) */
                sort?: string;
                /** @description Maximum number of tasks, 1 to 1000 (default 100) */
                limit?: number;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The statistics */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Statistics"];
                };
            };
            /** @description Invalid parameter, or the step is too fine for so many executions */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_tenants: {
        parameters: {
            query?: {
                /** @description Only the tenant with this name */
                name?: string;
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TenantList"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    delete_tenant: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Deleted */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant has a legal hold or is being moved, or copies may remain on another shard */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    export_tenant: {
        parameters: {
            query?: {
                /** @description `local`: export this node's state, even without a leader */
                consistency?: string;
            };
            header?: never;
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The export */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": number[];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant is on another shard, or is being handed over or imported */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    import_tenant: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The tenant's name, as in the export */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["ImportStep"];
            };
        };
        responses: {
            /** @description The step was applied */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TenantImport"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant exists, the step is out of order, or the import was replaced or refused */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The body is not a step of an export */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_tenant_move: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The move */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TenantMove"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    move_tenant: {
        parameters: {
            query?: {
                /** @description Continues without the artifacts that open runs need, if they cannot be sent */
                force?: boolean;
            };
            header?: never;
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["MoveTarget"];
            };
        };
        responses: {
            /** @description The move, which continues in the background */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["TenantMove"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Another move has not ended, or the shards are not linked */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    abort_tenant_move: {
        parameters: {
            query?: {
                /** @description Instead, end a move after the takeover without its source. Attempts that still run there are lost */
                abandon_source?: boolean;
            };
            header?: never;
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The move is aborted, or its source is abandoned */
            204: {
                headers: {
                    [name: string]: unknown;
                };
                content?: never;
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The move's phase does not allow it */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    resume_tenant: {
        parameters: {
            query?: {
                /** @description Leave the tasks paused, to resume them one by one */
                keep_tasks_paused?: boolean;
            };
            header?: never;
            path: {
                /** @description The tenant's name, as in its tokens */
                name: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The tenant is not paused */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ResumedTenant"];
                };
            };
            /** @description Requires the cluster-admin role */
            403: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Tenant not found */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The tenant is on another shard, or is being handed over or imported */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_users: {
        parameters: {
            query?: {
                /** @description Page size, 1 to 1000 (default 100) */
                limit?: number;
                /** @description The `next_cursor` of the previous page */
                cursor?: string;
                /** @description `linearizable`, or `local` to read this node's state */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description A page of results */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_InvitedUser"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    list_workers: {
        parameters: {
            query?: {
                /** @description `linearizable`, or `local` to read this node's state, which only includes the idle workers waiting on this node */
                consistency?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The workers */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Worker"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    exchange_work: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The queue's name, as in the tasks' action; encode `%` as `%25` */
                queue: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["ExchangeRequest"];
            };
        };
        responses: {
            /** @description The results of the reports, and the leased executions */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ExchangeResponse"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    lease_executions: {
        parameters: {
            query?: never;
            header?: {
                /** @description Deduplicates retries of the request for one hour */
                "Idempotency-Key"?: string | null;
            };
            path: {
                /** @description The queue's name, as in the tasks' action; encode `%` as `%25` */
                queue: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": components["schemas"]["LeaseRequest"];
            };
        };
        responses: {
            /** @description The leased executions; empty if none became available in time */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["List_Leased"];
                };
            };
            /** @description Validation failed */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_health: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The process is alive */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Health"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    deliver_to_hook: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                /** @description The key from the hook's URL */
                key: string;
            };
            cookie?: never;
        };
        requestBody: {
            content: {
                "application/json": unknown;
            };
        };
        responses: {
            /** @description A duplicate, or a type that the hook does not publish */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["HookDelivery"];
                };
            };
            /** @description The event is in the log */
            202: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["HookDelivery"];
                };
            };
            /** @description The body is neither JSON nor a form */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The signature or token is missing, wrong or too old */
            401: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description Unknown key */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The body exceeds 1 MiB */
            413: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description The event cannot be published; the errors say why */
            422: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            /** @description There is no leader, or the hook's secret is not available */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_metrics: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description OpenMetrics text */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/openmetrics-text": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_openapi: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description OpenAPI 3.1 */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": unknown;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping_by_reading: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
            };
            header?: never;
            path: {
                /** @description The key from the ping URL */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
            };
            header?: never;
            path: {
                /** @description The key from the ping URL */
                key: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping_signal_by_reading: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
                /** @description With a slug, `1` creates a missing monitor */
                create?: string;
            };
            header?: never;
            path: {
                /** @description The key from the ping URL, or the tenant's ping key */
                key: string;
                /**
                 * @description `start`, `fail`, `log`, or an exit code from 0 to 255; after a tenant's ping key, a slug
                 * @example start
                 */
                signal: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description The monitor was created, and the ping was recorded */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description The slug is ambiguous */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping_signal: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
                /** @description With a slug, `1` creates a missing monitor */
                create?: string;
            };
            header?: never;
            path: {
                /** @description The key from the ping URL, or the tenant's ping key */
                key: string;
                /**
                 * @description `start`, `fail`, `log`, or an exit code from 0 to 255; after a tenant's ping key, a slug
                 * @example start
                 */
                signal: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description The monitor was created, and the ping was recorded */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description The slug is ambiguous */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping_slug_signal_by_reading: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
                /** @description With a slug, `1` creates a missing monitor */
                create?: string;
            };
            header?: never;
            path: {
                /** @description The tenant's ping key */
                key: string;
                /** @description The monitor's slug */
                slug: string;
                /**
                 * @description `start`, `fail`, `log`, or an exit code from 0 to 255
                 * @example start
                 */
                signal: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description The monitor was created, and the ping was recorded */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description The slug is ambiguous */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    ping_slug_signal: {
        parameters: {
            query?: {
                /** @description A UUID that pairs a start with its end */
                rid?: string;
                /** @description With a slug, `1` creates a missing monitor */
                create?: string;
            };
            header?: never;
            path: {
                /** @description The tenant's ping key */
                key: string;
                /** @description The monitor's slug */
                slug: string;
                /**
                 * @description `start`, `fail`, `log`, or an exit code from 0 to 255
                 * @example start
                 */
                signal: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The ping was recorded */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description The monitor was created, and the ping was recorded */
            201: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/plain": string;
                };
            };
            /** @description Invalid exit code, slug or `rid` */
            400: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description Unknown key, slug or signal */
            404: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            /** @description The slug is ambiguous */
            409: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                    "text/plain": string;
                };
            };
            default: components["responses"]["Problem"];
        };
    };
    get_readiness: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description The node is ready */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Health"];
                };
            };
            /** @description The node is not ready */
            503: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/problem+json": components["schemas"]["Problem"];
                };
            };
            default: components["responses"]["Problem"];
        };
    };
}
