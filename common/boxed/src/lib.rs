//! The attribute [`macro@boxed`]. `cluster/wire/src/task.rs` explains when to use it.
//!
//! The crates `async-recursion` and `async-trait` do the same job, but give each reference a lifetime of its own, with a bound such
//! as `'a: 'future`. In a function with such a bound, rustc cannot use its global cache of trait proofs. It then proves again, for
//! every function, that each field of the catalog and the coordinator is `Send`. That can double the time that a crate takes to
//! compile. This attribute gives all references one lifetime, which needs no bound.

use proc_macro2::{Group, TokenStream};
use quote::quote;
use syn::parse::{ParseStream, Parser};
use syn::visit_mut::VisitMut;
use syn::{
    Attribute, Error, Lifetime, ParenthesizedGenericArguments, Receiver, ReceiverKind, ReturnType,
    Signature, TypeReference, Visibility, WherePredicate, parse_quote,
};

/// Makes an `async fn` return a boxed future, which is `Send` unless you write `#[boxed(?Send)]`.
///
/// The body becomes an `async move` block, which keeps only the arguments that it uses:
///
/// ```text
/// async fn get(&self, key: &str) -> Value
/// fn get<'future>(&'future self, key: &'future str) -> Pin<Box<dyn Future<Output = Value> + 'future + Send>>
/// ```
#[proc_macro_attribute]
pub fn boxed(
    options: proc_macro::TokenStream,
    function: proc_macro::TokenStream,
) -> proc_macro::TokenStream {
    let parser = |function: ParseStream| expand(&options.into(), function);
    let expanded = parser.parse(function);
    expanded.unwrap_or_else(Error::into_compile_error).into()
}

fn expand(options: &TokenStream, function: ParseStream) -> syn::Result<TokenStream> {
    let send_bound = match options.to_string().replace(' ', "").as_str() {
        "" => quote!(+ ::core::marker::Send),
        "?Send" => quote!(),
        _ => return Err(Error::new_spanned(options, "the only option is `?Send`")),
    };

    let attributes = function.call(Attribute::parse_outer)?;
    let visibility: Visibility = function.parse()?;
    let mut signature: Signature = function.parse()?;
    let body: Group = function.parse()?;
    if signature.asyncness.take().is_none() {
        return Err(Error::new_spanned(signature, "expected an `async fn`"));
    }

    let lifetime = add_future_lifetime(&mut signature);
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote! {
        -> ::core::pin::Pin<Box<dyn ::core::future::Future<Output = #output> + #lifetime #send_bound>>
    };

    // Lints skip code that a macro has written. With the original braces, they still see the function as its author's.
    let mut boxed_body = Group::new(body.delimiter(), quote!(Box::pin(async move #body)));
    boxed_body.set_span(body.span());
    Ok(quote!(#(#attributes)* #visibility #signature #boxed_body))
}

/// Declares a lifetime that all arguments outlive, and returns it.
fn add_future_lifetime(signature: &mut Signature) -> Lifetime {
    let future: Lifetime = parse_quote!('future);
    for argument in &mut signature.inputs {
        NameElidedLifetimes(&future).visit_fn_arg_mut(argument);
    }

    // Only the few functions with generic parameters of their own need bounds.
    let generics = &mut signature.generics;
    let mut bounds: Vec<WherePredicate> = Vec::new();
    for name in generics.lifetimes().map(|it| &it.lifetime) {
        bounds.push(parse_quote!(#name: #future));
    }
    for name in generics.type_params().map(|it| &it.ident) {
        // A new span keeps Clippy from reporting that the parameter has bounds in two places.
        let mut name = name.clone();
        name.set_span(future.span());
        bounds.push(parse_quote!(#name: #future));
    }
    generics.make_where_clause().predicates.extend(bounds);
    generics.params.push(parse_quote!(#future));
    future
}

/// Gives one name to the outermost elided lifetimes of a function's arguments.
struct NameElidedLifetimes<'a>(&'a Lifetime);

impl VisitMut for NameElidedLifetimes<'_> {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        match &mut receiver.kind {
            ReceiverKind::Reference(_, lifetime, _) => {
                lifetime.get_or_insert_with(|| self.0.clone());
            }
            ReceiverKind::Typed(_, receiver) => self.visit_type_mut(receiver),
            _ => {}
        }
    }

    /// Leaves the referenced type alone. It outlives the reference anyway, and its lifetimes may be invariant.
    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| self.0.clone());
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.0.clone();
        }
    }

    /// Leaves `Fn(&T)` alone: that reference belongs to a call of the closure.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {
    }
}
