//! `#[boxed]`, for async functions that other crates call.
//!
//! The body of an `async fn` is compiled in every crate that awaits it, at that crate's optimization level. Behind a
//! boxed future it is compiled once, in its own crate.
//!
//! `async-trait` and `async-recursion` add `where` clauses on lifetimes, which keep rustc from caching its proofs that
//! the futures are `Send`. That doubles the compile time of the service crate, so this macro uses one lifetime instead.

use proc_macro::TokenStream;
use quote::{ToTokens as _, format_ident, quote};
use syn::visit_mut::VisitMut;
use syn::{
    FnArg, ItemFn, Lifetime, Pat, ReceiverKind, ReturnType, TypeReference, Visibility, parse_macro_input,
    parse_quote,
};

/// Turns `async fn f(..) -> T` into a function that returns `Pin<Box<dyn Future<Output = T> + Send>>`.
///
/// | option | use |
/// | --- | --- |
/// | `#[boxed('a)]` | `self` is a view with the lifetime `'a`. The method stays `async`, and awaits a boxed twin |
/// | `#[boxed(?Send)]` | the future need not be `Send` |
#[proc_macro_attribute]
pub fn boxed(option: TokenStream, function: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(function as ItemFn);
    let is_local = option.to_string().replace(' ', "") == "?Send";
    if option.is_empty() || is_local {
        function.sig.generics.params.push(parse_quote!('future));
        box_future(&mut function, &parse_quote!('future), is_local);
        return function.to_token_stream().into();
    }
    // The twin's arguments must live as long as `Self`. A method call shortens that lifetime to fit them, but a caller
    // that names `Self` could not.
    let mut twin = function.clone();
    twin.sig.ident = format_ident!("boxed_{}", function.sig.ident);
    twin.vis = Visibility::Inherited;
    box_future(&mut twin, &parse_macro_input!(option), false);
    let mut arguments = Vec::new();
    for argument in &mut function.sig.inputs {
        let FnArg::Typed(argument) = argument else { continue };
        let name = match &*argument.pat {
            Pat::Ident(name) => name.ident.clone(),
            _ => format_ident!("argument_{}", arguments.len()),
        };
        *argument.pat = parse_quote!(#name);
        arguments.push(name);
    }
    let name = &twin.sig.ident;
    function.block.stmts = parse_quote!(self.#name(#(#arguments),*).await);
    quote!(#function #twin).into()
}

/// Makes an async function return a boxed future, which shares `lifetime` with the borrowed arguments.
fn box_future(function: &mut ItemFn, lifetime: &Lifetime, is_local: bool) {
    let signature = &mut function.sig;
    let mut arguments = Vec::new();
    for argument in &mut signature.inputs {
        match argument {
            FnArg::Receiver(receiver) => {
                if let ReceiverKind::Reference(_, elided, _) = &mut receiver.kind {
                    elided.get_or_insert(lifetime.clone());
                }
                arguments.push(receiver.self_token.to_token_stream());
            }
            FnArg::Typed(argument) => {
                NameElided(lifetime).visit_type_mut(&mut argument.ty);
                if let Pat::Ident(name) = &*argument.pat {
                    arguments.push(name.ident.to_token_stream());
                }
            }
        }
    }
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => output.to_token_stream(),
    };
    let send = (!is_local).then(|| quote!(+ Send));
    signature.asyncness = None;
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> #send + #lifetime>>);
    let body = &function.block.stmts;
    function.block.stmts = parse_quote! {
        Box::pin(async move {
            // Like an `async fn`, the future owns every argument whole, and so drops none of them early.
            #(let _ = &#arguments;)*
            #(#body)*
        })
    };
    function.attrs.push(parse_quote!(#[allow(clippy::type_complexity)]));
}

/// Names the outermost elided lifetimes of a type. Those behind a reference outlive it anyway, and may be invariant.
struct NameElided<'a>(&'a Lifetime);

impl VisitMut for NameElided<'_> {
    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert(self.0.clone());
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.0.clone();
        }
    }
}
