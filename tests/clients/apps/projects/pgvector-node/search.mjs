import assert from 'node:assert/strict';
import pg from 'pg';
import { SparseVector } from 'pgvector';
import pgvector from 'pgvector/pg';
import { cosineDistance } from 'pgvector/sequelize';
import { DataTypes, Sequelize } from 'sequelize';

const client = new pg.Client();
await client.connect();
await pgvector.registerTypes(client);
const values = [[9.25, 0], [0.5, -1], new SparseVector([0, 3])];
await client.query('INSERT INTO items VALUES (0, $1, $2, $3)', values.map(pgvector.toSql));
const nearest = 'SELECT * FROM items ORDER BY dense <-> $1 LIMIT 3';
const { rows } = await client.query(nearest, [pgvector.toSql([9.3, 0])]);
assert.deepEqual(rows.map((row) => row.id), [0, 9, 10]);
assert.deepEqual([rows[0].dense, rows[0].half, rows[0].sparse], values);
await client.end();

const sequelize = new Sequelize(process.env.DATABASE_URL, { logging: false });
const indexes = [{ fields: ['v'], using: 'hnsw', operator: 'vector_cosine_ops' }];
const Note = sequelize.define('Note', { v: DataTypes.VECTOR(2) }, { indexes });
await sequelize.sync();
await Note.bulkCreate([[1, 0], [0, 1], [1, 1]].map((v) => ({ v })));
const notes = await Note.findAll({ order: cosineDistance('v', [1, 9], sequelize), limit: 2 });
assert.deepEqual(notes.map((note) => note.v), [[0, 1], [1, 1]]);
await sequelize.close();
