// Reads the tables of postgres/tables.py with node's pg, from the server at PGHOST and PGPORT.
const assert = require('node:assert');
const { Pool } = require('pg');

async function main() {
  const pool = new Pool();
  const rows = async (...query) => (await pool.query(...query)).rows;
  assert.deepStrictEqual(await rows('select id, total, placed, tags, address, photo from shop.orders where id = $1', [1]), [
    { id: '1', total: '10.50', placed: new Date('2026-07-01T10:30:00.250Z'), tags: ['a b', null], address: { zip: 150 }, photo: Buffer.from([0, 255]) },
  ]);
  const text = 'select count(*), sum(total * $1) from shop.orders where id = any($2) and photo = $3 and placed < $4 limit $5';
  assert.deepStrictEqual(await rows(text, [1.5, [1, 2], Buffer.from([0, 255]), new Date(2e12), 1]), [{ count: '1', sum: '15.750' }]);
  await assert.rejects(rows('select * from absent'), { code: '42P01' });
  await pool.end();
}

main();
