import Knex from 'knex';
import pgvector from 'pgvector/knex';

const knex = Knex({ client: 'pg', connection: process.env.DATABASE_URL });
await knex.schema.createExtensionIfNotExists('vector');
await knex.schema.createTable('items', (table) => {
  table.increments('id');
  table.vector('dense', 2);
  table.halfvec('half', 2);
  table.sparsevec('sparse', 2);
  table.index(knex.raw('dense vector_l2_ops'), 'by_graph', 'hnsw');
});
await knex('items').insert(
  Array.from({ length: 500 }, (_, at) => ({ dense: pgvector.toSql([at + 1, 0]) })),
);
await knex.destroy();
