-- Holds a request while a replacement is on its way. holding.py explains when.

local POLL_MILLISECONDS = 50

-- Sleeps until the backend's server of this name is disabled, or the seconds are over.
core.register_action("hold", { "http-req" }, function(txn, server_name, seconds)
    for _ = 1, tonumber(seconds) * 1000 // POLL_MILLISECONDS do
        if txn.sf:srv_is_up(server_name) ~= "1" then return end
        core.msleep(POLL_MILLISECONDS)
    end
end, 2)

-- Commands for the workers of earlier configurations. `old_worker_commands` in backends.py explains them.

-- Nil for a backend or server that this worker does not have.
local function server_of(backend_name, server_name)
    local backend = core.backends[backend_name]
    return backend and backend.servers[server_name]
end

core.register_cli({ "old-worker", "state" }, "old-worker state BACKEND SERVER ready|maint",
    function(_, _, _, backend_name, server_name, state)
        local server = server_of(backend_name, server_name)
        if not server then return end
        if state == "ready" then server:set_ready() else server:set_maint() end
    end)

core.register_cli({ "old-worker", "use" }, "old-worker use BACKEND SLOT HOST PORT",
    function(_, _, _, backend_name, slot_name, host, port)
        local address = host .. ":" .. port
        local added, slot = server_of(backend_name, address), server_of(backend_name, slot_name)
        if added then return added:set_ready() end
        if not slot then return end
        slot:set_addr(host, port)
        -- A slot that has kept its former address must stay disabled, because that may be another pod's now.
        if slot:get_addr():gsub("[][]", "") == address then slot:set_ready() end
    end)
