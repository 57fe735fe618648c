# One dashboard in Grafana's format. Prometheus serves it below /user/, with a page that draws it without Grafana.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dashboard
  namespace: monitoring
data:
  h9s.json: |
    {"uid": "h9s", "title": "h9s", "schemaVersion": 39, "refresh": "15s", "time": {"from": "now-1h", "to": "now"},
     "panels": [
      {"type": "stat", "title": "Replicas with a leader",
       "gridPos": {"x": 0, "y": 0, "w": 6, "h": 4}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum(h9s_raft_has_leader)", "instant": true}]},
      {"type": "stat", "title": "Ready nodes",
       "gridPos": {"x": 6, "y": 0, "w": 6, "h": 4}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum(max by (node) (kube_node_status_condition{condition=\"Ready\", status=\"true\"}))", "instant": true}]},
      {"type": "stat", "title": "Running pods",
       "gridPos": {"x": 12, "y": 0, "w": 6, "h": 4}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum(kube_pod_status_phase{phase=\"Running\"})", "instant": true}]},
      {"type": "stat", "title": "Components down",
       "gridPos": {"x": 18, "y": 0, "w": 6, "h": 4}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum(1 - h9s_component_up)", "instant": true}]},
      {"type": "timeseries", "title": "Raft term",
       "gridPos": {"x": 0, "y": 4, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "h9s_raft_term", "legendFormat": "{{instance}}"}]},
      {"type": "timeseries", "title": "Log entries that a replica lacks",
       "gridPos": {"x": 12, "y": 4, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "max by (replica) (h9s_raft_peer_lag_entries)", "legendFormat": "{{replica}}"}]},
      {"type": "timeseries", "title": "Requests per second",
       "gridPos": {"x": 0, "y": 12, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum by (instance) (rate(h9s_apiserver_request_seconds_count[2m]))", "legendFormat": "{{instance}}"}]},
      {"type": "timeseries", "title": "Writes, 99th percentile",
       "gridPos": {"x": 12, "y": 12, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "s"}},
       "targets": [{"expr": "histogram_quantile(0.99, sum by (le) (rate(h9s_apiserver_request_seconds_bucket{method=~\".*Commit\"}[2m])))", "legendFormat": "Commit"}]},
      {"type": "timeseries", "title": "Disk syncs, 99th percentile",
       "gridPos": {"x": 0, "y": 20, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "s"}},
       "targets": [{"expr": "histogram_quantile(0.99, sum by (instance, le) (rate(h9s_raft_journal_sync_seconds_bucket[2m])))", "legendFormat": "{{instance}}"}]},
      {"type": "timeseries", "title": "Size of the store",
       "gridPos": {"x": 12, "y": 20, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "bytes"}},
       "targets": [{"expr": "sum by (instance) (h9s_store_bytes)", "legendFormat": "{{instance}}"}]},
      {"type": "timeseries", "title": "Cores that h9s uses",
       "description": "Components that share a process each show the whole process.",
       "gridPos": {"x": 0, "y": 28, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum by (job) (rate(process_cpu_seconds_total[2m]))", "legendFormat": "{{job}}"}]},
      {"type": "timeseries", "title": "Memory that h9s uses",
       "description": "Components that share a process each show the whole process.",
       "gridPos": {"x": 12, "y": 28, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "bytes"}},
       "targets": [{"expr": "sum by (job) (process_resident_memory_bytes)", "legendFormat": "{{job}}"}]},
      {"type": "timeseries", "title": "Cores that pods use",
       "gridPos": {"x": 0, "y": 36, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "none"}},
       "targets": [{"expr": "sum by (namespace) (rate(container_cpu_usage_seconds_total{container!=\"\"}[2m]))", "legendFormat": "{{namespace}}"}]},
      {"type": "timeseries", "title": "Memory that pods use",
       "gridPos": {"x": 12, "y": 36, "w": 12, "h": 8}, "fieldConfig": {"defaults": {"unit": "bytes"}},
       "targets": [{"expr": "sum by (namespace) (container_memory_working_set_bytes{container!=\"\"})", "legendFormat": "{{namespace}}"}]}
    ]}
  index.html: |
    <!DOCTYPE html>
    <html lang="en">
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width">
    <title>h9s</title>
    <style>
      :root { color-scheme: light dark; font: 14px system-ui, sans-serif; }
      body { max-width: 1200px; margin: 0 auto; padding: 0 16px 16px; }
      main { display: grid; grid-template-columns: repeat(24, 1fr); gap: 12px 0; }
      section { min-width: 0; margin: 0 6px; padding: 0 12px 12px; border: 1px solid #8886; border-radius: 6px; }
      h2 { font-size: 1em; }
      strong { font-size: 2em; }
      svg { width: 100%; height: 120px; border-bottom: 1px solid #8886; overflow: visible; }
      path { fill: none; stroke-width: 2; stroke-linecap: round; vector-effect: non-scaling-stroke; }
      span { display: inline-block; margin: 4px 12px 0 0; padding-left: 4px; border-left: 10px solid; }
      li { color: #d33; }
    </style>
    <h1>h9s, the last hour</h1>
    <ul id="alerts"></ul>
    <main></main>
    <script type="module">
      const SECONDS = 3600, STEP = 15;
      const UNITS = { s: [1000, " ms"], bytes: [2 ** -20, " MiB"], none: [1, ""] };

      async function ask(path, parameters = {}) {
        const answer = await (await fetch(`../api/v1/${path}?${new URLSearchParams(parameters)}`)).json();
        if (answer.error) throw new Error(answer.error);
        return answer.data;
      }

      function element(name, ...children) {
        const isSvg = name === "svg" || name === "path";
        const made = isSvg ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
        made.append(...children);
        return made;
      }

      function format(value, panel) {
        const [factor, unit] = UNITS[panel.fieldConfig.defaults.unit];
        return isFinite(value) ? Number((value * factor).toPrecision(4)).toLocaleString() + unit : "no data";
      }

      async function stat(panel) {
        const { result } = await ask("query", { query: panel.targets[0].expr });
        return [element("strong", format(result[0]?.value[1], panel))];
      }

      async function timeseries(panel) {
        const [{ expr, legendFormat }] = panel.targets;
        const end = Date.now() / 1000, start = end - SECONDS;
        const { result } = await ask("query_range", { query: expr, start, end, step: STEP });
        const lines = result.map(({ metric, values }) => ({ metric, values: values.filter(([, v]) => isFinite(v)) }));
        const top = lines.flatMap((line) => line.values).reduce((most, [, value]) => Math.max(most, value), 0);
        const svg = element("svg");
        svg.setAttribute("viewBox", `0 0 ${SECONDS} 100`);
        svg.setAttribute("preserveAspectRatio", "none");
        const legend = lines.map(({ metric, values }, index) => {
          const path = svg.appendChild(element("path"));
          const steps = values.map(([time, value], at) => {
            const follows = time - values[at - 1]?.[0] < 1.5 * STEP;
            return `${follows ? "L" : "M"}${time - start},${100 - (100 * value) / (top || 1)}h0`;
          });
          path.setAttribute("d", steps.join(""));
          const name = legendFormat.replace(/{{(\w+)}}/g, (_, label) => metric[label]);
          const [time, value] = values.at(-1) ?? [];
          const entry = element("span", `${name}: ${format(end - time < STEP ? value : NaN, panel)}`);
          path.style.stroke = entry.style.borderColor = `hsl(${210 + 137 * index} 65% 50%)`;
          return entry;
        });
        return [element("small", format(top, panel)), svg, ...legend];
      }

      async function draw(panel) {
        const content = await { stat, timeseries }[panel.type](panel);
        const section = element("section", element("h2", panel.title), ...content);
        section.style.gridColumn = `span ${panel.gridPos.w}`;
        return section;
      }

      async function refresh() {
        let problems;
        try {
          const { panels } = await (await fetch("h9s.json")).json();
          document.querySelector("main").replaceChildren(...(await Promise.all(panels.map(draw))));
          const { alerts } = await ask("alerts");
          problems = alerts.map((alert) => `${alert.labels.alertname} (${alert.state}): ${alert.annotations.summary}`);
        } catch (error) {
          problems = [`Prometheus does not answer: ${error.message}`];
        }
        document.querySelector("#alerts").replaceChildren(...problems.map((text) => element("li", text)));
        setTimeout(refresh, 1000 * STEP);
      }
      refresh();
    </script>
    </html>
