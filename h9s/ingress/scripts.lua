-- What HAProxy's own rules cannot do. Only requests for hosts with protected paths or regular expressions,
-- and those with a limit for their body, come here.
--
-- HAProxy goes on after an error in an action. So each action sets a variable when it has succeeded, and the
-- rules refuse requests without it.

-- Written by lua_data.py. Each thread has its own copy.
local data = dofile("data.lua")

-- Routing ----------------------------------------------------------------------------------------------------

-- Matching takes longer with the length.
local MAX_PATH_LENGTH = 4096
-- Stands for the route of a path that PCRE has given up on.
local UNDECIDED = { protects = true }

local function decoded(text)
    return (text:gsub("%%(%x%x)", function(digits) return string.char(tonumber(digits, 16)) end))
end

-- The one spelling of a path: no repeated slashes, and only those characters encoded that must be.
local function canonical(path)
    return (decoded(path):gsub("//+", "/"):gsub("[^%w/._~!$&'()*+,;=:@-]", function(character)
        return string.format("%%%02X", character:byte())
    end))
end

-- The canonical path, but these characters stay encoded where the client has encoded them.
local function keeping(path, characters)
    local parts, from = {}, 1
    for start, escape, after in path:gmatch("()(%%%x%x)()") do
        if characters:find(decoded(escape), 1, true) then
            parts[#parts + 1], from = canonical(path:sub(from, start - 1)) .. escape, after
        end
    end
    return table.concat(parts) .. canonical(path:sub(from))
end

-- A path as the most lenient servers read it: decoded twice, without case, backslashes and ";parameters".
local function lenient(path)
    return canonical((decoded(path):gsub("%%5[Cc]", "/"):gsub("\\", "/"):gsub(";[^/]*", ""))):lower()
end

local function plain_route(routes, path)
    local route = routes.exact[path]
    if route then return route end
    local text, from = path .. "/", 1
    for _ = 1, routes.depth do
        local slash = text:find("/", from, true)
        if not slash then break end
        route, from = routes.prefix[text:sub(1, slash)] or route, slash + 1
    end
    return route
end

-- True or false; nil if PCRE has given up, which HAProxy reports like a mismatch.
local function matches(route, path)
    route.regex = route.regex or select(2, Regex.new(route.pattern, false))
    if route.regex:exec(path) then return true end
    -- The limit is for one match. Let other requests have their turn before the next one.
    core.yield()
    route.opposite = route.opposite or select(2, Regex.new(route.opposite_pattern, false))
    if route.opposite:exec(path) then return false end
    return nil
end

-- The regular expressions that can match a path, so that a host may have many. They are sorted out once for
-- each first path element that one of them begins with.
local function candidates(site, path)
    if not site.by_element then
        local by_element = {}
        for _, route in ipairs(site.patterns) do by_element[route.literal:match("^/[^/]*") or ""] = true end
        site.by_element = by_element
    end
    local element = path:match("^/[^/]*")
    local found = site.by_element[element]
    if found == true then
        found = {}
        for _, route in ipairs(site.patterns) do
            local start = route.literal:sub(1, #element)
            if element:sub(1, #start) == start then found[#found + 1] = route end
        end
        site.by_element[element] = found
    end
    return found or site.patterns
end

-- An exact path wins, then the longest as written. But a protected path never loses against an open regular
-- expression whose plain beginning is shorter: "/(.*)" does not take "/api".
local function best_route(site, routes, path)
    local plain = plain_route(routes, path)
    if not site.patterns or (plain and plain.is_exact) then return plain end
    local lower, found = path:lower(), nil
    for _, route in ipairs(candidates(site, lower)) do
        local lead = not found and plain and plain.length - route.length
        if lead and (lead > 0 or (lead == 0 and (plain.protects or not route.protects))) then return plain end
        local may_win = not found or (route.protects and #route.literal > #found.literal)
        if may_win and lower:sub(1, #route.literal) == route.literal then
            local outcome = matches(route, path)
            if outcome == nil then return UNDECIDED end
            if outcome and (route.protects or not site.protects) then return route end
            if outcome then found = route end
        end
    end
    if found and plain and plain.protects and plain.length > #found.literal then return plain end
    return found or plain
end

-- The route, or nil; and whether the request must be refused. Pods may read a path in other ways than we do,
-- so a protected route gets the request if any reading leads to it.
local function route_of(site, path, normal)
    local route = best_route(site, site, normal)
    -- "%2F" may be part of an element: "/q/([^/]+)/x" is for "/q/a%2Fb/x" too. But it must not be a way around
    -- an expression that excludes paths.
    local whole = path:find("%%2[Ff]") and route ~= UNDECIDED and best_route(site, site, keeping(path, "/"))
    if whole and whole.pattern and not whole.pattern:find("(?!", 1, true) then
        if not route or (whole.length > route.length and not (route.protects or route.is_exact)) then route = whole end
    end
    if not site.protects then return route, route == UNDECIDED end
    local loose = normal == path and not path:find("[%u%%;]") and path or lenient(path)
    if (loose .. "/"):find("/%.%.?/") or loose:find("%00", 1, true) or path:find("#", 1, true) then
        return nil, true
    end
    local others = {
        whole,
        normal ~= path and best_route(site, site, path),
        (loose ~= normal or site.lenient) and best_route(site, site.lenient or site, loose),
    }
    for _, other in pairs(others) do
        if other and other.protects then
            if not (route and route.protects) then
                route = other
            elseif other.ingress ~= route.ingress then
                return nil, true
            end
        end
    end
    return route, route == UNDECIDED
end

-- The spelling from which a route's groups are taken. To a pod, "%2F" is not "/", nor "%26" "&"; so they are
-- decoded only if the regular expression does not match otherwise.
local function spelling_for(route, path, normal)
    if not (route.pattern and path:find("%", 1, true)) then return normal end
    for _, characters in ipairs({ "/!$&'()*+,;=:@", "/" }) do
        local kept = keeping(path, characters)
        if kept == normal or matches(route, kept) then return kept end
    end
    return normal
end

core.register_action("route", { "http-req" }, function(txn)
    local site = data.sites[txn:get_var("txn.site")]
    if not site then return end
    local path, url = txn:get_var("txn.path") or "", txn.sf:url()
    if #path > MAX_PATH_LENGTH then return txn:set_var("txn.refusal", 414) end
    if not (url:find("^/") or url:find("^%a+://[^/?#]*/")) then return txn:set_var("txn.refusal", 400) end
    local normal = canonical(path)
    if #normal > MAX_PATH_LENGTH then return txn:set_var("txn.refusal", 414) end
    local route, is_refused = route_of(site, path, normal)
    if is_refused then
        txn:set_var("txn.refusal", 400)
    elseif route then
        txn:set_var("txn.canonical", spelling_for(route, path, normal))
        if route.asks then txn:set_var("txn.asks", route.asks) end
        txn:set_var("txn.route", route.value)
    end
end)

-- Basic authentication ---------------------------------------------------------------------------------------

local MAX_PASSWORD_LENGTH = 256
-- The last password that was accepted, by hash.
local accepted = {}

local function hexadecimal(text)
    return (text:gsub(".", function(character) return string.format("%02x", character:byte()) end))
end

-- Asks password_server.py. Other requests go on meanwhile.
local function check_password(hash, password)
    local socket, answer = core.tcp(), nil
    socket:settimeout(15)
    if socket:connect("unix@/proc/self/fd/" .. os.getenv("H9S_PASSWORDS_FD") .. "/check.sock") then
        socket:send(hexadecimal(hash) .. " " .. hexadecimal(password) .. "\n")
        answer = socket:receive("*l")
    end
    socket:close()
    return answer
end

-- Sets txn.authenticated to "yes" or "no"; to anything else if the password cannot be checked now.
core.register_action("authenticate", { "http-req" }, function(txn, source)
    local hash, password = data.users[source][txn.sf:http_auth_user()], txn.sf:http_auth_pass()
    local answer
    if not hash or #password > MAX_PASSWORD_LENGTH then
        answer = "no"
    else
        -- Digests, so that the time of the comparison tells nothing about the password.
        local digest = txn.sc:sha2(hash .. password)
        answer = accepted[hash] == digest and "yes" or check_password(hash, password)
        if answer == "yes" then accepted[hash] = digest end
    end
    txn:set_var("txn.authenticated", answer or "unknown")
end, 1)

-- Sign-in services -------------------------------------------------------------------------------------------

local function set_of(text)
    local found = {}
    for word in text:gmatch("%S+") do found[word] = true end
    return found
end

-- The question has no body, and a connection of its own.
local NOT_ASKED = set_of("connection content-length expect h9s-backend keep-alive te transfer-encoding upgrade")
-- The service needs these from the client, even if the pod is to get them from the service.
local CREDENTIALS = set_of("authorization cookie")
-- The statuses of pods with which nginx passes on the service's cookies.
local WITH_COOKIES = set_of("200 201 204 206 301 302 303 304 307 308")

local function escaped(text, characters)
    return (text:gsub(characters, function(character) return string.format("%%%02X", character:byte()) end))
end

-- nginx's variables. Nil if the service could find another host in them than the one that was routed.
local function variables_of(txn)
    local host, written = txn:get_var("txn.host") or "", txn.sf:req_fhdr("host")
    if not (host:find("^[%w._-]+$") or host:find("^%[[%x:.]+%]$")) then return nil end
    local uri = escaped(txn.sf:pathq(), "[^!-~]")
    return {
        scheme = txn:get_var("txn.scheme"),
        host = host,
        http_host = host .. (written:match(":%d+$") or ""),
        request_uri = uri,
        escaped_request_uri = escaped(uri, "[^%w._~-]"),
        request_method = txn.sf:method(),
        remote_addr = txn.sf:src(),
    }
end

local function filled(template, variables)
    return (template:gsub("%${([%w_]+)}", variables))
end

local function request_for(txn, question, variables, headers)
    local lines = {
        question.method .. " " .. filled(question.target, variables) .. " HTTP/1.1",
        "h9s-backend: " .. txn:get_var("txn.asks"),
    }
    if question.method:find("^P") then lines[#lines + 1] = "content-length: 0" end
    for name, template in pairs(question.headers) do
        if template ~= "" and not NOT_ASKED[name] then
            lines[#lines + 1] = name .. ": " .. filled(template, variables)
        end
    end
    for name, values in pairs(headers) do
        -- Some servers read "_", "." and the like as "-".
        local is_ours = NOT_ASKED[name] or question.headers[name] or name:find("[^%w-]")
        if not is_ours and (CREDENTIALS[name] or not question.reserved[name]) then
            for index = 0, #values do lines[#lines + 1] = name .. ": " .. values[index] end
        end
    end
    return table.concat(lines, "\r\n") .. "\r\n\r\n"
end

-- The status, and lists of values by the header's name; nil if the head is not complete. HAProxy has checked
-- its syntax and its size.
local function read_head(socket)
    local status, headers = tonumber((socket:receive("*l") or ""):match("^HTTP/1%.%d (%d%d%d)")), {}
    while status do
        local line = socket:receive("*l")
        if line == "" then return status, headers end
        local name, value = (line or ""):match("^([^:]+): *(.*)")
        if not name then return nil end
        headers[name:lower()] = headers[name:lower()] or {}
        table.insert(headers[name:lower()], value)
    end
end

-- Asks through the frontend "sign-in". Other requests go on meanwhile.
local function answer_to(request, seconds)
    local socket, status, headers = core.tcp(), nil, nil
    socket:settimeout(seconds)
    if socket:connect("unix@/proc/self/fd/" .. os.getenv("H9S_PASSWORDS_FD") .. "/sign-in.sock") then
        socket:send(request)
        status, headers = read_head(socket)
        -- "Early Hints" come before the answer.
        if status == 103 then status, headers = read_head(socket) end
    end
    socket:close()
    return status, headers
end

-- Whether the backend holds requests, because a replacement is on its way. holding.py explains that.
local function is_holding(backend)
    local server = core.backends[backend].servers["waiting"]
    return server ~= nil and server:get_stats().status ~= "MAINT"
end

-- Asks again for as long as the service's pods take no connection, because one may be lost or starting. A
-- question that has reached the service is never repeated here.
local function patient_answer_to(txn, request, question)
    local backend = txn:get_var("txn.asks")
    local give_up_at = core.now().sec + question.wait_seconds
    while true do
        local is_held = is_holding(backend)
        local status, headers = answer_to(request, question.seconds + (is_held and question.wait_seconds or 0))
        local is_unreached = status == 503 and not headers["h9s-answered"]
        if not is_unreached or core.now().sec >= give_up_at then return status, headers end
        -- The service has no pod and expects none, or too many questions wait already.
        if txn.f:nbsrv(backend) == 0 or (is_held and is_holding(backend)) then return status, headers end
        core.msleep(200)
    end
end

local function refuse(txn, status, text, headers)
    local reply = txn:reply({ status = status, body = text .. "\n" })
    reply:add_header("content-type", "text/plain")
    reply:add_header("cache-control", "no-store")
    for name, values in pairs(headers or {}) do
        for _, value in ipairs(values) do reply:add_header(name, value) end
    end
    txn:done(reply)
end

-- Replaces the client's headers with those of the answer. False if they do not fit into the buffer.
local function pass_on(txn, question, sent, answered)
    for name in pairs(sent) do
        if question.reserved[(name:gsub("%W", "-"))] then txn.http:req_del_header(name) end
    end
    for name in pairs(question.passed) do
        local value = table.concat(answered[name] or {}, name == "cookie" and "; " or ", ")
        if value ~= "" then
            txn.http:req_add_header(name, value)
            if txn.f:req_fhdr_cnt(name) ~= 1 then return false end
        end
    end
    return true
end

-- Sets txn.admitted, or answers the client.
core.register_action("ask", { "http-req" }, function(txn)
    local question = data.questions[txn:get_var("txn.route"):match("|([^|]*)")]
    local variables, sent = variables_of(txn), txn.http:req_get_headers()
    if not variables then return refuse(txn, 400, "This host is not allowed.") end
    local status, answered = patient_answer_to(txn, request_for(txn, question, variables, sent), question)
    if not (status and answered["h9s-answered"]) then
        local unreached = "cannot be reached: it has no ready pod, or the connection or TLS has failed."
        return refuse(txn, 500, "The sign-in service " .. (status == 503 and unreached or "does not answer."))
    end
    local cookies = answered["set-cookie"]
    local headers = { ["set-cookie"] = question.always_sets_cookies and cookies or nil }
    if status == 401 and question.signin then
        headers = { location = { filled(question.signin, variables) }, ["set-cookie"] = cookies }
        refuse(txn, 302, "Please sign in.", headers)
    elseif status == 401 then
        headers["www-authenticate"] = answered["www-authenticate"]
        refuse(txn, 401, "Please sign in.", headers)
    elseif status == 403 then
        refuse(txn, 403, "You have no access.", headers)
    elseif status < 200 or status > 299 then
        refuse(txn, 500, "Asking the sign-in service has ended with the status " .. status .. ".", headers)
    elseif pass_on(txn, question, sent, answered) then
        if cookies then txn:set_var("txn.cookies", table.concat(cookies, "\n")) end
        txn:set_var("txn.admitted", true)
    end
end)

core.register_action("add-cookies", { "http-res" }, function(txn)
    local question = data.questions[txn:get_var("txn.route"):match("|([^|]*)")]
    if question.always_sets_cookies or WITH_COOKIES[txn.sf:status()] then
        for cookie in txn:get_var("txn.cookies"):gmatch("[^\n]+") do
            txn.http:res_add_header("set-cookie", cookie)
        end
    end
end)

-- Bodies without Content-Length ------------------------------------------------------------------------------

local BodyLimit = { id = "body-limit", flags = filter.FLT_CFG_FL_HTX }
BodyLimit.__index = BodyLimit

function BodyLimit:new()
    return setmetatable({ left = self.limit }, BodyLimit)
end

function BodyLimit:http_headers(txn, message)
    if not message:is_resp() and txn.f:req_hdr_cnt("content-length") == 0 then
        filter.register_data_filter(self, message.channel)
    end
end

function BodyLimit:http_payload(txn, message)
    self.left = self.left - #(message:body() or "")
    if self.left < 0 then
        -- HAProxy cuts the pod's connection and answers with 400, which a rule turns into 413.
        txn:set_var("txn.too_large", true)
        return filter.ERROR
    end
end

core.register_filter("body-limit", BodyLimit, function(configuration, arguments)
    configuration.limit = tonumber(arguments[1])
    return configuration
end)
