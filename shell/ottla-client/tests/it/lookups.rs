//! Tests a node's connection to the old address of a host.

use std::time::Duration;

use ottla_client::{ClientSecurity, Connection};
use ottla_env::Env;

use crate::world::World;

#[test]
fn a_connection_to_an_old_address_ends_only_if_the_host_has_moved() {
    World::run(1, 3, async |world| {
        let options = world.client().options().clone();
        let security = ClientSecurity::default();
        let open = || Connection::open_to_node(&world.env, "pod:9092", &options, &security);
        world.sim.set_alias("pod", Some("n1"));
        open().await.unwrap();
        let lookup = Duration::from_secs(5);
        world.sim.set_lookup_delay("client", lookup);
        // After a close, the next connection waits for the lookup.
        for (machine, is_closed) in [("n1", false), ("n2", true), ("n1", false)] {
            world.sim.set_alias("pod", Some(machine));
            let connection = open().await.unwrap();
            world.env.sleep(2 * lookup).await;
            assert_eq!(connection.is_failed(), is_closed);
        }
    });
}
