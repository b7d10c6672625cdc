// The pages of the console. Each is a function from its queries (queries.sql) to its cards, and is drawn again every few seconds.

import { bytes, effectChart, h, heatMap, lineChart, number, partitionChart, table, workerName } from './drawing.js';

const REFRESH_MS = 3000;
const SPOTS = { key: 'Hot key', row: 'Hot row', tail: 'Moving tail at' };
const [main, nav, form, alert] = ['main', 'nav', '#login', '#error'].map((selector) => document.querySelector(selector));
const openPlans = new Set();
let [session, timer, turn, notice] = [null, 0, 0, ''];

class LoggedOut extends Error {}

async function post(path, body) {
  const headers = { 'Content-Type': 'application/json', Authorization: `Bearer ${sessionStorage.token ?? ''}` };
  const response = await fetch(`api/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
  if (!response.ok) throw new (response.status === 401 ? LoggedOut : Error)((await response.text()) || response.statusText);
  return response;
}

const query = async (name, of = 0) => (await post('query', { name, of })).json();
const card = (kind, title, source, ...content) => h('section', { class: `card ${kind}` }, h('h2', {}, title), content, h('p', { class: 'source' }, source));
const numeric = (title, field, show = number) => [title, (row) => show(row[field]), 'number'];
const plain = (title, field) => [title, (row) => row[field] ?? ''];

function showError(message) {
  alert.textContent = message;
  alert.hidden = !message;
}

// A button that runs a query for its effect.
function action(title, name, of, kind) {
  const click = async () => {
    notice = await query(name, of).then(() => '', (error) => error.message);
    draw();
  };
  return session.is_superuser && h('button', { class: kind, click }, title);
}

const pages = {
  async cluster() {
    const [nodes, health, history, running] = await Promise.all(['nodes', 'health', 'throughput', 'progress'].map((name) => query(name)));
    const state = (node) => h('span', { class: { live: 'good', slow: 'warn' }[node.health] ?? 'bad' }, node.health);
    const leads = (node) => `${node.leads} of ${node.copies} groups${node.leads_catalog ? ', catalog' : ''}`;
    const columns = [['Node', (node) => workerName(node.worker)], ['Health', state], plain('Region', 'region'), plain('Zone', 'zone'), plain('Address', 'address'), plain('SQL', 'sql_address'),
      ['Leads', leads], numeric('Partitions', 'partitions'), numeric('Size', 'bytes', bytes), numeric('Requests/s', 'requests_per_s'), numeric('Lag (ms)', 'lag_ms'),
      numeric('Merges due', 'pending_merges')];
    const progress = [plain('Session', 'pid'), plain('Command', 'command'), plain('Database', 'database'), plain('Table', 'relation'), plain('Phase', 'phase'), numeric('Rows', 'rows'),
      numeric('Of', 'rows_total'), numeric('Data', 'bytes', bytes)];
    const problems = health.length ? table(health, [['Problem', (row) => h('span', { class: 'warn' }, row.problem)], plain('Advice', 'advice')]) : h('p', { class: 'good' }, 'Nothing is wrong.');
    return [
      card('', 'Nodes', 'partita.workers, partita.replicas', table(nodes, columns, 'There are no workers.')),
      card('half', 'Statements a second', 'partita.throughput', lineChart(history, [['all', 'statements'], ['errors', 'errors']])),
      card('half', 'Latency in milliseconds', 'partita.throughput', lineChart(history, [['median', 'median'], ['highest p99 of a node', 'p99']])),
      card('', 'Health', 'partita.health', problems),
      card('', 'Loads and index builds', 'pg_stat_progress_copy, pg_stat_progress_create_index', table(running, progress, 'None is running that this role may see.')),
    ];
  },

  async tables(wanted) {
    const relations = await query('relations');
    if (!relations.length) return [card('', 'Tables', 'partita.partitions', h('p', { class: 'faint' }, 'This database has no tables.'))];
    const chosen = relations.find((relation) => relation.id === Number(wanted)) ?? relations[0];
    // The busiest one stays chosen when another overtakes it.
    if (!wanted && location.hash === '#tables') history.replaceState(null, '', `#tables/${chosen.id}`);
    const [partitions, heat, spots] = await Promise.all(['partitions', 'heat', 'hot_keys'].map((name) => query(name, chosen.id)));
    const name = (relation) => (relation.schema === 'public' ? relation.name : `${relation.schema}.${relation.name}`);
    const link = (relation) => h('a', { href: `#tables/${relation.id}`, 'aria-current': relation === chosen && 'true' }, h('span', {}, name(relation)),
      h('small', {}, `${number(relation.partitions)} partition${relation.partitions === 1 ? '' : 's'}, ${bytes(relation.bytes)}, ${number(relation.load)}/s`));
    const spot = (hot) => h('div', { class: 'spot' }, h('strong', {}, `${SPOTS[hot.kind]} ${hot.key ?? ''}`),
      h('div', { class: 'faint' }, `${number(100 * hot.share)} % of the load: ${number(hot.reads_per_s)} reads/s, ${number(hot.writes_per_s)} writes/s, in partition ${hot.partition_id}`),
      h('code', { class: 'advice' }, hot.advice));
    return [
      card('quarter', 'Tables and global indexes', 'partita.partitions', h('div', { class: 'list' }, relations.map(link))),
      h('div', { class: 'column wide' },
        card('two-thirds', `Load on ${name(chosen)} by key and time`, 'partita.load_history', heatMap(heat)),
        card('third', 'Hot spots and advice', 'partita.hot_keys', spots.length ? spots.map(spot) : h('p', { class: 'faint' }, 'None that this role may see.')),
        card('', 'Partitions in key order, by size and owner', 'partita.partitions', partitionChart(partitions))),
    ];
  },

  async tenants() {
    const [tenants, placements] = await Promise.all(['tenants', 'placements'].map((name) => query(name)));
    const columns = [plain('Table', 'relation'), plain('Key', 'key'), numeric('Tables', 'tables'), numeric('Rows', 'rows'), numeric('Size', 'bytes', bytes), numeric('Reads/s', 'reads_per_s'),
      numeric('Writes/s', 'writes_per_s'), ['Node', (row) => workerName(row.worker) + (row.is_isolated ? ', isolated' : '')], plain('Region', 'region')];
    const placed = [plain('Kind', 'kind'), plain('Table', 'relation'), plain('Key', 'key'), plain('Home region', 'region'), plain('Survives the loss of a', 'survives')];
    return [
      card('', 'The busiest and largest tenants', 'partita.tenants', table(tenants, columns, 'None that this role may see.')),
      card('', 'Placements', 'partita.placements', table(placements, placed, 'Nothing has a home region.')),
    ];
  },

  async rebalancing() {
    const [plans, layouts] = await Promise.all(['plans', 'layouts'].map((name) => query(name)));
    const isOpen = (plan) => ['proposed', 'running'].includes(plan.state);
    const describe = async (plan) => {
      const [effect, steps] = await Promise.all(['effect', 'steps'].map((name) => query(name, plan.plan)));
      const imbalance = plan.imbalance_before == null ? '' : `, imbalance from ${number(plan.imbalance_before)} to ${number(plan.imbalance_after)}`;
      // Its steps change keys, and name no worker.
      const isLayout = steps.some((step) => step.reason);
      const what = (step) => [step.what, step.reason && h('div', { class: 'faint' }, step.reason)];
      const columns = [['Step', what], numeric('From', 'from_worker'), numeric('To', 'to_worker'), numeric('Size', 'bytes', bytes), plain('State', 'state')];
      return [
        card('half', `Plan ${plan.plan} is ${plan.state}`, 'partita.rebalance_plans, partita.workers',
          h('p', {}, `${plan.reason}: ${bytes(plan.bytes)}, about ${Math.ceil(plan.estimated_seconds)} s${imbalance}`), isLayout ? '' : effectChart(effect),
          h('div', { class: 'row' }, plan.state === 'proposed' ? action('Approve', 'approve', plan.plan, 'primary') : h('progress', { value: plan.progress }), action('Cancel', 'cancel', plan.plan))),
        card('half', 'Its next steps', 'partita.rebalance_steps', h('div', { class: 'list' }, table(steps, columns, 'It has none.'))),
      ];
    };
    const state = (plan) => h('span', { class: { done: 'good', failed: 'bad' }[plan.state], id: `plan-${plan.plan}` }, plan.state);
    const columns = [plain('Plan', 'plan'), ['State', state], plain('Reason', 'reason'), numeric('Size', 'bytes', bytes), numeric('Done (%)', 'progress', (share) => number(100 * share)), plain('Error', 'error')];
    const share = (title, field) => numeric(`${title} (%)`, field, (part) => (part == null ? '–' : number(100 * part)));
    const figures = [plain('Plan', 'plan'), numeric('Sampled transactions', 'transactions'), numeric('Expected gain', 'expected_gain'), share('In one group before', 'single_group_before'),
      share('Predicted', 'single_group_predicted'), share('Measured', 'single_group_measured'), ['', (row) => (row.state === 'done' && action('Undo', 'undo', row.plan)) || '']];
    return [
      ...(await Promise.all(plans.filter(isOpen).slice(0, 2).map(describe))).flat(),
      card('', 'Plans', 'partita.rebalance_plans', table(plans, columns, 'There has been no plan.'), h('div', { class: 'row' }, action('Plan a rebalance', 'propose', 0))),
      card('', 'Layouts', 'partita.layout_plans', table(layouts, figures, 'None has been proposed.'), h('div', { class: 'row' }, action('Propose a layout', 'propose_layout', 0))),
    ];
  },

  async indexes() {
    const columns = [plain('Index', 'name'), ['Table', (row) => `${row.schema}.${row.table}`], ['Maintenance', (row) => (row.is_asynchronous ? 'asynchronous' : 'synchronous')],
      numeric('Lag (ms)', 'lag_ms'), numeric('Changes behind', 'changes'), numeric('Scans', 'scans'), numeric('Rows', 'rows')];
    return [card('', 'Indexes', 'pg_stat_user_indexes, partita.index_lag', table(await query('indexes'), columns, 'This database has no indexes.'))];
  },

  async streams() {
    const slots = [plain('Slot', 'name'), plain('Database', 'database'), plain('Plugin', 'plugin'), plain('State', 'state'), numeric('Behind', 'lag', (lag) => (lag == null ? '–' : bytes(lag)))];
    const views = [plain('View', 'name'), plain('State', 'state'), plain('Rows as of', 'applied_at'), plain('Error', 'error')];
    return [
      card('', 'Replication slots', 'pg_replication_slots', table(await query('slots'), slots, 'The cluster has no slots.')),
      card('', 'Incremental views', 'partita.incremental_views', table(await query('views'), views, 'This database has none.')),
    ];
  },

  async statements() {
    const list = async (name, title) => {
      const text = (row) => {
        const toggle = (event) => (event.target.open ? openPlans.add(name + row.id) : openPlans.delete(name + row.id));
        return h('details', { open: openPlans.has(name + row.id), toggle }, h('summary', {}, h('code', {}, row.query)), h('pre', {}, row.plan ?? 'It has no plan.'));
      };
      const columns = [['Statement and plan', text], numeric('Calls', 'calls'), numeric('Mean (ms)', 'mean_exec_time'), numeric('Longest (ms)', 'max_exec_time'),
        numeric('Total (ms)', 'total_exec_time'), numeric('Partitions', 'mean_partitions')];
      return card('', title, 'pg_stat_statements', table(await query(name), columns, 'None that this role may see.'));
    };
    return Promise.all([list('slowest', 'The slowest statements'), list('scattering', 'The statements that scatter most')]);
  },
};

function showLogin(message) {
  sessionStorage.removeItem('token');
  [session, nav.hidden, form.hidden] = [null, true, false];
  main.replaceChildren();
  showError(message);
}

// Keeps how far each list is scrolled.
function replace(cards) {
  const scrolled = [...main.querySelectorAll('.list')].map((list) => list.scrollTop);
  main.replaceChildren(...cards);
  main.querySelectorAll('.list').forEach((list, at) => { list.scrollTop = scrolled[at] ?? 0; });
}

async function draw(isRefresh = false) {
  clearTimeout(timer);
  const own = ++turn;
  if (!sessionStorage.token) return showLogin('');
  const [asked, argument] = location.hash.slice(1).split('/');
  const name = Object.hasOwn(pages, asked) ? asked : 'cluster';
  try {
    // Advice that is being selected for copying stays where it is.
    if (!isRefresh || (!document.hidden && getSelection().isCollapsed)) {
      session ??= (await query('session'))[0];
      const cards = await pages[name](argument);
      if (own !== turn) return;
      [nav.hidden, form.hidden, document.querySelector('#who').textContent] = [false, true, `${session.user} in ${session.database}`];
      nav.querySelectorAll('a').forEach((link) => (link.hash === `#${name}` ? link.setAttribute('aria-current', 'page') : link.removeAttribute('aria-current')));
      replace(cards);
      showError(notice);
    }
  } catch (error) {
    if (own !== turn) return;
    if (error instanceof LoggedOut) return showLogin(error.message);
    showError(error.message);
  }
  timer = setTimeout(() => draw(true), REFRESH_MS);
}

form.addEventListener('submit', async (event) => {
  event.preventDefault();
  try {
    sessionStorage.token = await (await post('login', Object.fromEntries(new FormData(form)))).text();
    form.elements.password.value = '';
    draw();
  } catch (error) {
    showError(error.message);
  }
});

document.querySelector('#logout').addEventListener('click', async () => {
  await post('logout', {}).catch(() => {});
  sessionStorage.removeItem('token');
  draw();
});

addEventListener('hashchange', () => {
  notice = '';
  draw();
});
draw();
