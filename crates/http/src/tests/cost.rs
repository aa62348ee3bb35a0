//! The cost of the longest query string. The other worst cases are in `src/cost`.

use escapement_cost::{Budget, Generator, check};

use super::Api;

#[test]
#[ignore = "long"]
fn the_cost_of_many_unknown_parameters_is_bounded() {
    // The HTTP library rejects a URI of 64 KiB.
    let input =
        |generator: &mut Generator| generator.items(65_000, |generator| generator.word(5)).replace(',', "&");
    check(Budget::new(3_200, 64), input, |query| {
        actix_web::rt::System::new().block_on(async {
            let reply = Api::start().get(&format!("/api/scheduled-tasks?{query}")).await;
            assert_eq!(reply.expect(400)["errors"].as_array().map(Vec::len), Some(200));
        });
    });
}
