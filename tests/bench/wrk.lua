-- Requests the paths of a file in turn, and prints the totals as JSON. Requests are formatted before the clock starts.
local requests, last = {}, 0

function init(args)
  for path in io.lines(args[1]) do
    requests[#requests + 1] = wrk.format("GET", path)
  end
end

function request()
  last = last % #requests + 1
  return requests[last]
end

function done(summary, latency)
  local errors = 0
  for _, count in pairs(summary.errors) do
    errors = errors + count
  end
  print(string.format("[%.0f, %.0f, %.0f, %.0f, %.0f, %.0f]", errors, summary.requests, summary.bytes,
    summary.duration, latency:percentile(50), latency:percentile(99)))
end
